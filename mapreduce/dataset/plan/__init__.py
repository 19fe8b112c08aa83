"""The graph of a dataset, and how it compiles to the steps of a job."""
