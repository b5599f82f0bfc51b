/**
 * Assigns traces to cells by weighted rendezvous hashing. Adding or removing a cell reassigns only the traces that it
 * gains or loses.
 *
 * The result depends only on the trace ID and on the names and weights of the cells. Gateways of different versions
 * must agree on it, so the hash function must never change.
 */
import { crc32 } from '../platform/digest.ts';
import { type Fingerprint, mix32 } from '../store/blocks/fingerprint.ts';

export interface WeightedCell {
  readonly name: string;
  readonly weight: number;
}

/** Returns a function that selects the cell for a trace. `cells` must not be empty. */
export function createCellSelector<Cell extends WeightedCell>(
  cells: readonly Cell[],
): (traceFingerprint: Fingerprint) => Cell {
  // Sort by name, so that ties do not depend on the order of the cells file.
  const candidates = cells
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
    .map((cell) => ({ cell, weight: cell.weight, seed: crc32(Buffer.from(cell.name)) }));
  return (traceFingerprint) => {
    let selectedCell = cells[0] as Cell;
    let highestScore = 0;
    for (const { cell, weight, seed } of candidates) {
      const uniformSample = (mix32(mix32(seed) ^ traceFingerprint) + 0.5) / 2 ** 32;
      const score = -weight / Math.log(uniformSample);
      if (score <= highestScore) continue;
      selectedCell = cell;
      highestScore = score;
    }
    return selectedCell;
  };
}
