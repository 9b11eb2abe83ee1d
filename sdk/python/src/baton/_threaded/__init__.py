"""The threaded API: blocking wrappers that run the asyncio API on one background thread."""
