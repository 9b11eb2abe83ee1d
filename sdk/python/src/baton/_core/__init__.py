"""The transport and session rules. Both APIs run this code on an asyncio event loop."""
