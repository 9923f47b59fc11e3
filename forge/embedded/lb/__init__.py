"""Service networking: cluster IPs, node ports and MetalLB-style load-balancer addresses.

Addresses are on loopback, which needs no setup on Linux. With `--lb-interface`, load-balancer addresses go on
that interface, where a killed daemon leaves them until they are assigned again.

Ports below 1024, including the `kubernetes` Service's 443, need privileges; a failure becomes a Service
event. Session affinity and traffic policies are stored but ignored, because all loopback clients share one
address.
"""
