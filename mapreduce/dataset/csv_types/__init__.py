"""How the strings of CSV and TSV fields become numbers, dates and other values.

Inference turns a sample into a declaration of each field, which tasks apply like the user's own.

    planning/        runs the inference for a pipeline, and adds checks to the pipeline
    csv_sample       samples the files of the `listings`; `sampled` holds one field's values
    readings         chooses one of the `strict_types` and `notations` for a field
    field_choices    turns that choice into the `source_types` that a job stores
    conversion       the one converter; `declared_types` and `inferred_types` declare its fields
    source_conversions
                     chooses those two operations for a source
    unclear_fields   refuses to order the strings of a field without a certain type
    copied_numbers   refuses a copy of such strings that would be misread
    spellings        restores the text of fields that are only copied
    remedies         writes the `types=` that error messages advise
"""
