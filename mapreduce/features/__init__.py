"""What a job can do without, such as reuse and profiles. ARCHITECTURE.md lists the places where
these reach the engine."""
