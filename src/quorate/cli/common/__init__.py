"""What the commands share: options, output, prompts and signals."""
