"""Embeddings of paragraphs with a model: see embed.py."""
