"""Tests that demonstrate each rule of the Dynamo paper, section by section.

The paper is DeCandia et al., "Dynamo: Amazon's Highly Available Key-value Store", SOSP 2007. Each
docstring names the section and the rule. A sentence that begins with "Here" explains how this store
differs. These tests are small examples; the other test folders and the simulation are more
thorough.
"""
