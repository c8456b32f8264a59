"""Tables of things to do, and the seeded choice among them."""


class Table(dict):
    """Functions by name, each with a weight and traits by which a round selects it."""

    def __init__(self, title):
        super().__init__()
        self.title = title

    def entry(self, weight, *traits):
        def register(function):
            self[function.__name__] = (function, weight, traits)
            return function

        return register

    def restrict(self, only, skip):
        """Drops the skipped entries and, if `only` names any entry of this table, all others."""
        wanted = (only & self.keys() or self.keys()) - skip
        for name in self.keys() - wanted:
            del self[name]


class Decks:
    """Draws without replacement, so that a short run already covers most of a table."""

    def __init__(self, random, report):
        self.random, self.report, self.decks = random, report, {}

    def draw(self, table, trait=None):
        """Returns a function, or None if the table has none with the trait."""
        deck = self.decks.setdefault((table.title, trait), [])
        if not deck:
            for function, weight, traits in table.values():
                deck += [function] * weight if trait in (None, *traits) else []
            self.random.shuffle(deck)
        if not deck:
            return None
        self.report.count(table.title, deck[-1].__name__)
        return deck.pop()
