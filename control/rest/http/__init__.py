"""The parts of `server`: how connections and requests come in, and how answers go out."""
