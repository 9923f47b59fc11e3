"""MetalLB, which gives LoadBalancer Services their addresses."""
