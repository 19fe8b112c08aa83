"""Computes paragraph embeddings and trains a classifier on them. Start with embed.py."""
