"""The phrases by which a program recognizes the notes that say why tasks ran again."""

from mapreduce.engine.plan.notes import Note

HAD_TO_RUN = " had to run: "
FIRST_RUN = "the cache knows no earlier run of this step"


def explains_rerun(note: Note) -> bool:
    return note.topic == "reuse" and HAD_TO_RUN in note.text and not note.text.endswith(FIRST_RUN)
