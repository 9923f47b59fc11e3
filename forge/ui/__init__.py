"""`praxis-forge ui`: a web page on 127.0.0.1 that shows a lab and injects faults through `forge.api`."""
