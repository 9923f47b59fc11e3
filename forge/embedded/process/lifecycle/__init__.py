"""Starting, probing, restarting and stopping one supervised process."""
