/**
 * Turns the detector's suspicions into the changes that are reported. Only the primary (most significant) change of
 * each group is confirmed. If the counts refute it, the rest are regrouped, so that a false suspicion cannot hide a
 * real change.
 */
import type { ChangesResponse, DetectedChange } from '../../common/api-types.ts';
import { QuorateError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import { parseQuery } from '../../query/language/parse-query.ts';
import type { Visibility } from '../../query/visibility.ts';
import { findAlternatives } from './alternatives.ts';
import type { ChangeReads, CountContext } from './call-series.ts';
import type { MinuteRange } from './call-table.ts';
import type { CallChange } from './change-detection.ts';
import { type ChangeGroup, groupChangesByCause } from './change-groups.ts';
import { buildCallsQuery, requiresScan } from './change-queries.ts';
import { confirmChange, type SuspectedChange } from './confirm-change.ts';
import { removeRepeatedChanges } from './same-change.ts';

/** The suspected changes of one tenant. */
export interface Suspicions {
  /** The result of `detectChanges`. */
  readonly suspects: readonly CallChange[];
  /** The minute, counted from the Unix epoch, to which the minutes of `suspects` are relative. */
  readonly firstMinute: number;
  readonly analyzedRange: MinuteRange;
  readonly callees: ReadonlyMap<string, ReadonlySet<string>>;
  readonly visibility: Visibility;
  /** Whether the queries of a change must have a condition on its tenant. */
  readonly includesTenant: boolean;
}

const maxChanges = 20;
const changeTimeoutMs = 15_000;

export const compareOngoingFirst = (a: DetectedChange, b: DetectedChange): number =>
  Number(a.untilMs !== null) - Number(b.untilMs !== null);

export async function confirmGroups(
  suspicions: Suspicions,
  { reads, clock, deadlineMs: totalDeadlineMs, logger }: CountContext & { readonly logger: Logger },
): Promise<Required<Pick<ChangesResponse, 'changes' | 'unconfirmed'>>> {
  const { callees, visibility } = suspicions;
  const remainingSuspects = new Set(suspicions.suspects);
  const changesByPrimary = new Map<CallChange, readonly DetectedChange[]>();
  let unconfirmed = 0;
  let groups = groupChangesByCause([...remainingSuspects], callees, visibility).slice(0, maxChanges);
  for (;;) {
    const pending = groups.filter(({ primary }) => !changesByPrimary.has(primary));
    // Scans come last, so that they cannot use up the time of changes that rollups can confirm.
    const group = pending.find(({ primary }) => !requiresScan(primary.attribute)) ?? pending[0];
    if (group === undefined) break;
    if (clock.monotonicMs() >= totalDeadlineMs) {
      unconfirmed += pending.length;
      break;
    }
    const { primary, related } = group;
    const deadlineMs = Math.min(totalDeadlineMs, clock.monotonicMs() + changeTimeoutMs);
    try {
      const changes = await confirmChange(toSuspectedChange(group, suspicions), { reads, clock, deadlineMs });
      if (changes.length > 0 && !isCoveredByBroaderSuspect(primary, changes, remainingSuspects)) {
        changesByPrimary.set(primary, await addAffectedRoots(changes, reads));
        continue;
      }
    } catch (error) {
      if (!(error instanceof QuorateError)) throw error;
      logger.debug({ service: primary.operation.service, error: error.message }, 'could not confirm a change');
      unconfirmed += 1;
      // After a failed scan, a broader symptom may still be confirmed from rollups.
      for (const other of related)
        if (!requiresScan(primary.attribute) || requiresScan(other.attribute)) remainingSuspects.delete(other);
    }
    remainingSuspects.delete(primary);
    groups = groupChangesByCause([...remainingSuspects], callees, visibility).slice(0, maxChanges);
  }
  const changes = removeRepeatedChanges(groups.flatMap(({ primary }) => changesByPrimary.get(primary) ?? []));
  return { changes: changes.toSorted(compareOngoingFirst).slice(0, maxChanges), unconfirmed };
}

/** Whether confirmation attributed the change to the whole operation, for which a separate suspect already exists. */
const isCoveredByBroaderSuspect = (
  { kind, operation, attribute }: CallChange,
  changes: readonly DetectedChange[],
  suspects: ReadonlySet<CallChange>,
): boolean =>
  attribute !== null &&
  changes.every((change) => change.attribute === null) &&
  [...suspects].some((other) => other.kind === kind && other.operation === operation && other.attribute === null);

function toSuspectedChange(
  group: ChangeGroup,
  { firstMinute, analyzedRange, includesTenant }: Suspicions,
): SuspectedChange {
  const { kind, operation, attribute, start, end, durationMs, baselineMs } = group.primary;
  return {
    kind,
    ...(operation.tenant !== undefined && { tenant: operation.tenant }),
    service: operation.service,
    operation: operation.name,
    to: operation.peer?.value ?? null,
    attribute: attribute && { key: attribute.key, value: attribute.value },
    tookMs: durationMs,
    usualMs: baselineMs,
    alternatives: findAlternatives(group),
    callsQuery: buildCallsQuery(group.primary, includesTenant),
    range: { start: firstMinute + start, end: firstMinute + end },
    analyzedRange,
    isOutlier: attribute?.source === 'outlier',
  };
}

const maxRootSampleTraces = 40;
const rootSampleTimeBudgetMs = 300;
const maxAffectedRoots = 3;

/** Adds the external requests that each change affects: the roots of some matching traces, most frequent first. */
async function addAffectedRoots(
  changes: readonly DetectedChange[],
  { searches }: ChangeReads,
): Promise<DetectedChange[]> {
  const changesWithRoots: DetectedChange[] = [];
  for (const change of changes) {
    const request = {
      query: parseQuery(change.q),
      time: { fromNs: BigInt(change.time.from), toNs: BigInt(change.time.to) },
      limit: maxRootSampleTraces,
      after: null,
      timeBudgetMs: rootSampleTimeBudgetMs,
    };
    const { traces } = await searches.readPage(request, null).catch((error: unknown) => {
      // The change is confirmed, so report it even if the node is too busy for a search.
      if (error instanceof QuorateError) return { traces: [] };
      throw error;
    });
    const roots = traces.flatMap(({ root }) => (root === null ? [] : { service: root.service, operation: root.name }));
    const affects = [...Map.groupBy(roots, ({ service, operation }) => `${service}\0${operation}`).values()]
      .toSorted((a, b) => b.length - a.length)
      .slice(0, maxAffectedRoots)
      .flatMap(([root]) => root ?? []);
    changesWithRoots.push({ ...change, affects });
  }
  return changesWithRoots;
}
