/** What a mistyped name was meant to be: of a setting, of a field in a search. */

/** The known name closest to a mistyped one, or undefined when none is close. */
export function nearestName(name: string, known: readonly string[]): string | undefined {
  const reach = Math.min(name.length - 1, Math.max(2, Math.floor(name.length / 3)));
  return known
    .filter((candidate) => Math.abs(candidate.length - name.length) <= reach)
    .map((candidate) => ({ candidate, distance: editDistance(name, candidate) }))
    .filter(({ distance }) => distance <= reach)
    .toSorted((a, b) => a.distance - b.distance)[0]?.candidate;
}

/**
 * The known name that somebody meant to type: one slip away, or two if it is long. For places where most other names are right,
 * too: `node` is no `name`, and `port` no `root`.
 */
export function misspeltName(name: string, known: readonly string[]): string | undefined {
  // Two letters that changed places are one slip.
  const isSwapped = (other: string): boolean => {
    const at = [...name].findIndex((letter, index) => letter !== other[index]);
    return name.slice(0, at) + name.charAt(at + 1) + name.charAt(at) + name.slice(at + 2) === other;
  };
  const slips = (other: string): number => (isSwapped(other) ? 1 : editDistance(name, other));
  return known.find((other) => slips(other) <= (Math.min(name.length, other.length) < 7 ? 1 : 2));
}

/** Insertions, deletions and substitutions from one word to the other. */
function editDistance(from: string, to: string): number {
  let row = Array.from({ length: to.length + 1 }, (_, column) => column);
  for (const [line, letter] of [...from].entries()) {
    const next = [line + 1];
    for (const [column, other] of [...to].entries()) {
      const [diagonal = 0, above = 0] = row.slice(column, column + 2);
      next.push(Math.min(diagonal + (letter === other ? 0 : 1), above + 1, (next[column] ?? 0) + 1));
    }
    row = next;
  }
  return row[to.length] ?? 0;
}
