"""Shared CLI helpers: options, output, prompts and signals."""
