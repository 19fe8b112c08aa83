"""The former location of `dynamo.files.manifest`, kept so that old pickles still load."""

from dynamo.files.manifest import Chunk, Extent, Manifest

__all__ = ["Chunk", "Extent", "Manifest"]
