"""How the programs of one machine start, find and stop each other, through files and flags."""
