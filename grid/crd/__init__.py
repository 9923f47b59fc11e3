"""Models of GridNetwork, GridSite and InferenceProvider, and the CRDs generated from them."""
