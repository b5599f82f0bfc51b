/** "Did you mean" suggestions for mistyped names, such as settings and search fields. */

/** Returns the known name with the smallest edit distance, or undefined if none is close. */
export function findNearestName(name: string, knownNames: readonly string[]): string | undefined {
  const maxDistance = Math.min(name.length - 1, Math.max(2, Math.floor(name.length / 3)));
  return knownNames
    .filter((candidate) => Math.abs(candidate.length - name.length) <= maxDistance)
    .map((candidate) => ({ candidate, distance: computeEditDistance(name, candidate) }))
    .filter(({ distance }) => distance <= maxDistance)
    .toSorted((a, b) => a.distance - b.distance)[0]?.candidate;
}

/**
 * Returns a known name that is one typo away, or two for long names. This is stricter than `findNearestName`, for
 * contexts in which most unknown names are valid: `node` must not suggest `name`, nor `port` suggest `root`.
 */
export function findTypoCorrection(name: string, knownNames: readonly string[]): string | undefined {
  // A transposition of adjacent letters counts as one typo.
  const isTransposition = (candidate: string): boolean => {
    const offset = [...name].findIndex((letter, index) => letter !== candidate[index]);
    return name.slice(0, offset) + name.charAt(offset + 1) + name.charAt(offset) + name.slice(offset + 2) === candidate;
  };
  const countTypos = (candidate: string): number =>
    isTransposition(candidate) ? 1 : computeEditDistance(name, candidate);
  return knownNames.find((candidate) => countTypos(candidate) <= (Math.min(name.length, candidate.length) < 7 ? 1 : 2));
}

/** Computes the Levenshtein distance. */
function computeEditDistance(from: string, to: string): number {
  let row = Array.from({ length: to.length + 1 }, (_, column) => column);
  for (const [rowIndex, fromLetter] of [...from].entries()) {
    const nextRow = [rowIndex + 1];
    for (const [column, toLetter] of [...to].entries()) {
      const [diagonal = 0, above = 0] = row.slice(column, column + 2);
      nextRow.push(Math.min(diagonal + (fromLetter === toLetter ? 0 : 1), above + 1, (nextRow[column] ?? 0) + 1));
    }
    row = nextRow;
  }
  return row[to.length] ?? 0;
}
