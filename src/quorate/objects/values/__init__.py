"""How values are checked, encoded and decoded."""
