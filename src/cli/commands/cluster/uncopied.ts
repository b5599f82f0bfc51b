/** Spans that are on the disk of one node alone, in mode ap, as commands show them. */
import type { Uncopied } from '../../../replication/transport/transport.ts';

/** For example `only on n2 so far: 0.8 MB, oldest 112 ms`; null if there is nothing to say. */
export function uncopiedText(id: string, uncopied: Uncopied | null | undefined): string | null {
  if (uncopied == null || uncopied.blocks === 0) return null;
  const { bytes, ageMs } = uncopied;
  const age = ageMs < 10_000 ? `${ageMs} ms` : `${Math.round(ageMs / 1_000)} s`;
  const size = bytes < 100_000 ? `${(bytes / 1e3).toFixed(1)} kB` : `${(bytes / 1e6).toFixed(1)} MB`;
  return `only on ${id} so far: ${size}, oldest ${age}`;
}
