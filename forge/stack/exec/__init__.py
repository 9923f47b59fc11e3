"""Running the commands of `exec` steps, and the commands that undo them."""
