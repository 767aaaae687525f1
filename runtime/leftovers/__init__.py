"""What is left behind: by a given-up start, when no sandbox names it any more (see also `shims`),
and by an agent that has gone for good."""
