"""An OpenAI-compatible inference simulator with latency, queues, metrics and faults.

It behaves like a small vLLM server without a model. Text is echoed or generated from a seed, latency depends
on load, and faults can be injected at run time. The same request and seed always give the same response.

Not simulated: several choices, tools, log probabilities, stop sequences, sampling parameters.
"""
