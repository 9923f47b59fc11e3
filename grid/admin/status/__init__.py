"""`grid-admin status`: what is up, as one site sees it, and the first cause of what is not."""
