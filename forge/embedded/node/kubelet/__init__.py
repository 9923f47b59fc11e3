"""The kubelet: pod admission, one worker per pod, status and logs."""
