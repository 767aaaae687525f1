"""`holdfast storaged`: serves replicated volumes by driving the distribution's Ceph."""
