/** Counts the exceptions recorded on spans, by service and type, with one aggregation if possible. */
import {
  type AggregateGroup,
  type AggregateResponse,
  type AggregateRow,
  getStepStartMs,
} from '../../../src/common/aggregate-response.ts';
import { ApiError, buildRequestPath, logOnly } from '../../api.ts';
import { type MarkedBody, type QueryControl, runLongQuery } from '../../long-query.ts';
import { formatAttributeCondition, formatQueryValue } from '../../search-box/query-syntax.ts';
import type { ViewPeriod } from '../../shared/period.ts';
import { getExpiredToMs, getHatchStyle } from '../../shared/expired-time.ts';

/** Grouped by service and type, and optionally by message. */
export type ExceptionCounts = MarkedBody<
  Pick<AggregateResponse, 'fromMs' | 'stepMs' | 'isComplete'> & {
    readonly notSearched?: AggregateResponse['notSearched'];
    readonly groups: readonly Pick<AggregateGroup, 'key' | 'spans' | 'series'>[];
    /** The spans in no group, such as those with a value that is too long to name one. */
    readonly others?: Pick<AggregateRow, 'spans' | 'query'> | null;
    readonly total: Pick<AggregateResponse['total'], 'spans'>;
    readonly groupCount: number;
  }
>;

export interface ExceptionGroup {
  readonly service: string;
  /** Null if the spans have no exception type. */
  readonly type: string | null;
  /** The distinct messages, most frequent first. Null stands for spans without a message. */
  readonly messages: readonly (string | null)[];
  /** Whether some of the spans have none of these messages, because theirs are too long or too numerous. */
  readonly hasUnlistedMessages: boolean;
  readonly total: number;
  /** One count per time step. */
  readonly counts: readonly number[];
  /** The start of the first step and the end of the last step in which the exception occurred. */
  readonly firstMs: number;
  readonly lastMs: number;
}

export interface ExceptionReport {
  readonly groups: readonly ExceptionGroup[];
  /** The spans in no group, because their type is too long or there are too many types. Null if there are none. */
  readonly others: Pick<AggregateRow, 'spans' | 'query'> | null;
  /** A span with several types of exception is in several groups, but counts once here. */
  readonly spanCount: number;
  /** By how much the groups and `others` exceed `spanCount` for that reason. */
  readonly repeatedCount: number;
  readonly stepMs: number;
  /** Whether exceptions may be missing, because spans have expired or a query timed out. */
  readonly isPartial: boolean;
  /** Whether each group lists all of its messages. */
  readonly hasAllMessages: boolean;
  /** Hatches the time that the log lacks. Absent if it lacks none. */
  readonly hatchStyle?: Record<string, string>;
  /** For example, `in the last hour`. */
  readonly periodLabel: string;
}

/** Returns a query for the spans with an exception. A null `service` selects all services. */
export const buildCountQuery = (service: string | null): string =>
  `${service === null ? '' : `service:${formatQueryValue(service)} `}(exception.type=* or exception.message=*)`;

const stepCount = 60;
const minStepMs = 15_000;
const maxGroups = 1_000;
const typeKeys = ['service', 'exception.type'];

const sumSpans = (groups: ExceptionCounts['groups']): number => groups.reduce((sum, { spans }) => sum + spans, 0);
const countOthers = ({ others }: ExceptionCounts): number => others?.spans ?? 0;
const hasAllGroups = (counts: ExceptionCounts): boolean =>
  counts.groups.length >= counts.groupCount && countOthers(counts) === 0;
/** Returns an upper bound on the spans that are in several of the listed groups, as one with several exceptions is. */
const countRepeats = (counts: ExceptionCounts): number =>
  sumSpans(counts.groups) + countOthers(counts) - counts.total.spans;

export async function fetchExceptions(
  service: string | null,
  period: ViewPeriod,
  control: QueryControl,
  onPartial?: (report: ExceptionReport) => void,
): Promise<ExceptionReport> {
  const stepMs = Math.max(minStepMs, Math.ceil(period.durationMs / stepCount / 1_000) * 1_000);
  const parameters = {
    q: buildCountQuery(service),
    ...period.getParameters(),
    step: `${stepMs / 1_000}s`,
    limit: maxGroups,
    ...logOnly,
  };
  const count = async (keys: readonly string[], onCounts?: (counts: ExceptionCounts) => void) => {
    const path = [buildRequestPath('/api/v1/aggregate', parameters), ...keys].join('&by=');
    const { body, gaps } = await runLongQuery<ExceptionCounts>(path, control, { onPartial: onCounts });
    return { ...body, isComplete: body.isComplete && gaps.length === 0 };
  };
  const toReport = (totals: ExceptionCounts, messages: ExceptionCounts | null): ExceptionReport => ({
    ...summarizeExceptions(totals, messages),
    periodLabel: period.label,
  });
  const messages = await count([...typeKeys, 'exception.message'], (partial) => {
    if (partial.groups.length > 0 && isEnough(partial)) onPartial?.(toReport(partial, partial));
  }).catch((error: unknown) => {
    // There can be too many distinct messages to group by.
    if (error instanceof ApiError && error.code === 'bad-request') return null;
    throw error;
  });
  return toReport(messages !== null && isEnough(messages) ? messages : await count(typeKeys), messages);
}

/** Whether every span is in exactly one group, so that the counts by message add up to those by type. */
const isEnough = (counts: ExceptionCounts): boolean => hasAllGroups(counts) && countRepeats(counts) === 0;

/** The groups are ordered most frequent first. No span may be in two groups of `totals` that have the same type. */
function summarizeExceptions(
  totals: ExceptionCounts,
  messages: ExceptionCounts | null,
): Omit<ExceptionReport, 'periodLabel'> {
  const toKey = ({ key }: ExceptionCounts['groups'][number]): string => JSON.stringify(key.slice(0, 2));
  const pairs = messages === null ? [] : listCertainPairs(totals, messages);
  const pairsByException = Map.groupBy(
    pairs.toSorted((a, b) => b.spans - a.spans),
    toKey,
  );
  const groups = Array.from(Map.groupBy(totals.groups, toKey), ([key, rows]): ExceptionGroup => {
    const [service, type = null] = rows[0]?.key ?? [];
    const counts = (rows[0]?.series?.[0] ?? []).map((_, step) =>
      rows.reduce((sum, { series }) => sum + Number(series?.[0]?.[step] ?? 0), 0),
    );
    const ownPairs = pairsByException.get(key) ?? [];
    return {
      service: service ?? '',
      type,
      messages: ownPairs.map((pair) => pair.key[2] ?? null),
      hasUnlistedMessages: sumSpans(ownPairs) < sumSpans(rows),
      total: sumSpans(rows),
      counts,
      firstMs: getStepStartMs(
        totals,
        counts.findIndex((count) => count > 0),
      ),
      lastMs: getStepStartMs(totals, counts.findLastIndex((count) => count > 0) + 1),
    };
  });
  const expiredToMs = getExpiredToMs({ notSearched: totals.notSearched ?? [] });
  const steps = { fromMs: totals.fromMs, stepMs: totals.stepMs ?? 0, expiredToMs };
  return {
    ...(expiredToMs > 0 && { hatchStyle: getHatchStyle(steps, groups[0]?.counts.length ?? 1) }),
    groups: groups.toSorted((a, b) => b.total - a.total),
    others: countOthers(totals) === 0 ? null : (totals.others ?? null),
    spanCount: totals.total.spans,
    repeatedCount: countRepeats(totals),
    stepMs: totals.stepMs ?? 0,
    isPartial: totals.isPart === true || !totals.isComplete,
    hasAllMessages: messages !== null && hasAllGroups(messages) && pairs.length === messages.groups.length,
  };
}

/**
 * An aggregation combines each type of a span with each of its messages, even that of another exception. Returns the
 * combinations that cannot be explained by this alone.
 */
function listCertainPairs(totals: ExceptionCounts, messages: ExceptionCounts): ExceptionCounts['groups'] {
  const mixedCount = totals.groups.length >= totals.groupCount ? countRepeats(totals) : Infinity;
  const toKey = ({ key }: ExceptionCounts['groups'][number]): string => JSON.stringify([key[0], key[2]]);
  const pairsByMessage = Map.groupBy(messages.groups, toKey);
  return messages.groups.filter(
    (pair) => pair.spans > mixedCount || (hasAllGroups(messages) && pairsByMessage.get(toKey(pair))?.length === 1),
  );
}

/**
 * Returns the groups whose service, type or any message contains `text`. A matching message moves to the front, so that
 * the row shows why it matches.
 */
export function filterExceptions(groups: readonly ExceptionGroup[], text: string): ExceptionGroup[] {
  const isMatch = (field: string | null): boolean => (field ?? '').toLowerCase().includes(text.toLowerCase());
  return groups.flatMap((group) => {
    if (isMatch(group.service) || isMatch(group.type)) return [group];
    const messages = group.messages.toSorted((a, b) => Number(isMatch(b)) - Number(isMatch(a)));
    return isMatch(messages[0] ?? null) ? [{ ...group, messages }] : [];
  });
}

/** Returns a query for the spans with this exception, optionally restricted to one message. */
export function buildExceptionQuery(
  { service, type }: Pick<ExceptionGroup, 'service' | 'type'>,
  message: string | null = null,
): string {
  const conditions = [
    `service:${formatQueryValue(service)}`,
    type === null ? '-exception.type=*' : formatAttributeCondition('exception.type', type, true),
  ];
  if (message !== null) conditions.push(formatAttributeCondition('exception.message', message, true));
  else if (type === null) conditions.push('exception.message=*');
  return conditions.join(' ');
}
