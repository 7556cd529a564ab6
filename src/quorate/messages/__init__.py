"""Wire and disk formats: message types, persistent records, the codec and digests."""
