/** Validates `quorate trace hold` and `release` on the leader. */
import { limits } from '../common/limits.ts';
import type { Hold } from '../store/log/archive-record.ts';
import { createHoldsUpdate, formatTenantSuffix, selectTraceHolds, toHeldTrace } from '../store/log/hold-list.ts';
import type { ArchiveJournal } from '../store/log/archive-journal.ts';
import type { ArchiveChange, ArchiveChangeResult } from '../replication/transport/transport.ts';

type HoldRequest = Extract<ArchiveChange, { readonly what: 'hold' | 'release' }>;
type Rejection = Extract<ArchiveChangeResult, { readonly outcome: 'refused' }>;

export const createRejection = (code: Rejection['code'], message: string): Rejection => ({
  outcome: 'refused',
  code,
  sentence: message,
});
export const createNotHeldRejection = ({ traceId }: Pick<HoldRequest, 'traceId'>): Rejection =>
  createRejection('not-found', `trace ${traceId} is not under legal hold`);

/** Returns the next `holds` entry, a rejection, or null if the trace is already held for this ticket. */
export function planHoldChange(
  { entries, holds, holdsEntries }: Pick<ArchiveJournal, 'entries' | 'holds' | 'holdsEntries'>,
  change: HoldRequest,
  nowMs: number,
): ReturnType<typeof createHoldsUpdate> | Rejection | null {
  const { traceId, ticket } = change;
  const trace = toHeldTrace(traceId, change.tenant);
  const traceHolds = selectTraceHolds(holds, trace);
  const matchingHolds = traceHolds.filter((hold) => ticket === null || hold.ticket === ticket);
  if (change.what === 'release') {
    const [match, secondMatch] = matchingHolds;
    if (traceHolds.length === 0) return createNotHeldRejection(change);
    if (match === undefined)
      return createRejection(
        'conflict',
        `trace ${traceId} has no legal hold with that ticket: it is held for ${formatTickets(traceHolds)}`,
      );
    if (secondMatch !== undefined)
      return createRejection(
        'conflict',
        `trace ${traceId} is held for ${formatTickets(matchingHolds)}: specify which ticket to release`,
      );
    return createHoldsUpdate(holdsEntries, { added: [], ended: [{ ...trace, ticket: match.ticket }] });
  }
  if (matchingHolds.length > 0) return null;
  // `seen` is the latest `archive` entry when the caller looked up the trace. Its file may have expired since then.
  if (entries.some(({ index, what: action }) => index > change.seen && (action === 'expire' || action === 'skip')))
    return createRejection('unavailable', 'part of the archive expired during the request: retry');
  if (holds.length >= limits.holdsMax)
    return createRejection(
      'conflict',
      `the limit of ${limits.holdsMax} legal holds has been reached: release some first`,
    );
  return createHoldsUpdate(holdsEntries, {
    added: [{ ...trace, ticket: change.ticket, sinceMs: nowMs, by: change.by }],
    ended: [],
  });
}

/** Explains that an operator cannot skip a range or stop the archive, because held traces would lose spans. */
export const formatHoldConflict = (action: 'skip' | 'stop', affectedHolds: readonly Hold[]): string =>
  `traces held for ${formatTickets(affectedHolds)} would lose spans: ${action === 'stop' ? 'legal holds require an archive, so run all nodes with --archive, or release the holds' : 'release the holds first'} (see \`quorate trace holds\`)`;

const maxListedTickets = 5;

function formatTickets(holds: readonly Hold[]): string {
  const tickets = [...new Set(holds.map((hold) => `${JSON.stringify(hold.ticket)}${formatTenantSuffix(hold)}`))];
  const overflowNote = tickets.length > maxListedTickets ? [`${tickets.length - maxListedTickets} more`] : [];
  return new Intl.ListFormat('en-GB').format([...tickets.slice(0, maxListedTickets), ...overflowNote]);
}
