"""Building blocks after Kubernetes' apimachinery: keys, names, quantities and selectors."""
