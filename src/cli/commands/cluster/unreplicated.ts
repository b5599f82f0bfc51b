/** Formats the backlog of spans that, in AP mode, are still on only one node's disk. */
import type { UnreplicatedSpans } from '../../../replication/transport/transport.ts';

/** Returns a line such as `unreplicated on n2: 0.8 MB, oldest 112 ms`, or null if there is no backlog. */
export function formatUnreplicated(id: string, backlog: UnreplicatedSpans | null | undefined): string | null {
  if (backlog == null || backlog.blocks === 0) return null;
  const { bytes, ageMs } = backlog;
  const age = ageMs < 10_000 ? `${ageMs} ms` : `${Math.round(ageMs / 1_000)} s`;
  const size = bytes < 100_000 ? `${(bytes / 1e3).toFixed(1)} kB` : `${(bytes / 1e6).toFixed(1)} MB`;
  return `unreplicated on ${id}: ${size}, oldest ${age}`;
}
