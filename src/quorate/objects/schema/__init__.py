"""The replicated history of each class's versions, and the conversions between them."""
