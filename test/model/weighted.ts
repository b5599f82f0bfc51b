/** Weighted random choice from a table. */
import type { SeededRandom } from '../support/seeded-random.ts';

/** Returns the name and value of a row, with a probability proportional to its weight. */
export function pickWeighted<Row>(
  random: SeededRandom,
  table: Readonly<Record<string, Row>>,
  getWeight: (row: Row) => number,
): [string, Row] {
  const rows = Object.entries(table);
  let remaining = random.fraction() * rows.reduce((sum, [, row]) => sum + getWeight(row), 0);
  const picked = rows.find(([, row]) => (remaining -= getWeight(row)) < 0);
  if (picked === undefined) throw new RangeError('no row has a positive weight');
  return picked;
}
