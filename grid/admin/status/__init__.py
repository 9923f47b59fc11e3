"""`grid-admin status`: report the health of all sites and models, as one site sees them.

Each unhealthy site or model is shown with the first cause of its fault.
"""
