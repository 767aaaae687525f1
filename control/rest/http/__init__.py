"""The parts of `server`: how connections come in, and how answers go out."""
