/** Legal holds: what `quorate trace hold` and `release` change, and what a held trace would lose. */
import type { LogIndex } from '../raft/types.ts';
import { limits } from '../common/limits.ts';
import { computeFingerprint } from '../store/blocks/fingerprint.ts';
import type { TraceIndexer } from '../store/index/trace-indexer.ts';
import type { Hold } from '../store/log/archive-record.ts';
import { createHoldsUpdate } from '../store/log/hold-list.ts';
import type { ArchiveJournal } from '../store/log/archive-journal.ts';
import type { ArchiveChange, ArchiveChangeResult } from '../replication/transport/transport.ts';

type HoldChange = Extract<ArchiveChange, { readonly what: 'hold' | 'release' }>;
type Refused = Extract<ArchiveChangeResult, { readonly outcome: 'refused' }>;

export const refused = (code: Refused['code'], message: string): Refused => ({
  outcome: 'refused',
  code,
  sentence: message,
});
export const isNotHeld = ({ traceId }: Pick<HoldChange, 'traceId'>): Refused =>
  refused('not-found', `trace ${traceId} is not held`);

/** The next `holds` entry; null: the trace is held for this ticket already. */
export function holdsAfter(
  { entries, holds, holdsEntries }: Pick<ArchiveJournal, 'entries' | 'holds' | 'holdsEntries'>,
  change: HoldChange,
  nowMs: number,
): ReturnType<typeof createHoldsUpdate> | Refused | null {
  const { traceId, ticket } = change;
  const ofTrace = holds.filter((one) => one.traceId === traceId);
  const found = ofTrace.filter((one) => ticket === null || one.ticket === ticket);
  if (change.what === 'release') {
    const [one, another] = found;
    if (ofTrace.length === 0) return isNotHeld(change);
    if (one === undefined)
      return refused('conflict', `trace ${traceId} is not held for that ticket, but for ${ticketsText(ofTrace)}`);
    if (another !== undefined)
      return refused('conflict', `trace ${traceId} is held for ${ticketsText(found)}: give the ticket that has ended`);
    return createHoldsUpdate(holdsEntries, { added: [], ended: [{ traceId, ticket: one.ticket }] });
  }
  if (found.length > 0) return null;
  // The trace may have been in a file that has expired since it was looked up.
  if (entries.some(({ index, what }) => index > change.seen && (what === 'expire' || what === 'skip')))
    return refused('unavailable', 'a part of the archive has expired in the meantime: retry');
  if (holds.length >= limits.holdsMax)
    return refused('conflict', `there are ${limits.holdsMax} holds, and there cannot be more: release some first`);
  return createHoldsUpdate(holdsEntries, {
    added: [{ traceId, ticket: change.ticket, sinceMs: nowMs, by: change.by }],
    ended: [],
  });
}

/** Lookups at a time. */
const atOnce = 64;

/** The holds whose traces have spans in these entries of the log. */
export async function heldIn(
  index: Pick<TraceIndexer, 'lookup'>,
  holds: readonly Hold[],
  { first, last }: { readonly first: LogIndex; readonly last: LogIndex },
): Promise<readonly Hold[]> {
  const found: Hold[] = [];
  for (let at = 0; at < holds.length; at += atOnce) {
    const some = holds.slice(at, at + atOnce);
    const blocks = await Promise.all(
      some.map(({ traceId }) => index.lookup(computeFingerprint(Buffer.from(traceId, 'hex')))),
    );
    found.push(...some.filter((_, number) => blocks[number]?.some((block) => block >= first && block <= last)));
  }
  return found;
}

/** Why an operator cannot give up a file, or the archive, in which these traces have spans. */
export const heldSentence = (what: 'skip' | 'stop', lost: readonly Hold[]): string =>
  `traces that are held for ${ticketsText(lost)} would lose spans: ${what === 'stop' ? 'start all nodes with --archive until these are archived, or release the traces' : 'first release them'} (\`quorate trace holds\` lists them)`;

const ticketsShown = 5;

function ticketsText(holds: readonly Hold[]): string {
  const tickets = [...new Set(holds.map(({ ticket }) => JSON.stringify(ticket)))];
  const more = tickets.length > ticketsShown ? [`${tickets.length - ticketsShown} more tickets`] : [];
  return new Intl.ListFormat('en-GB').format([...tickets.slice(0, ticketsShown), ...more]);
}
