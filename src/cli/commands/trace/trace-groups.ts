/** `quorate trace search --by KEY`: groups the matching spans by the value of a field or attribute. */
import { formatCountAccuracy, formatDuration, pluralize } from '../../../common/format.ts';
import { sumCalls, sumErrors, groupOrders } from '../../../common/group-orders.ts';
import { othersLabel, toKeyLabel, unsetLabel } from '../../../common/key-labels.ts';
import type { GroupStatistics, GroupsResponse } from '../../../common/api-types.ts';
import { fetchStatistics } from '../../client/fetch-statistics.ts';
import { formatShortTime } from '../../output/local-time.ts';
import { printAll } from '../../output/print.ts';
import { computeColumnLayout, renderSparkline, sparklineTitle, downsample } from '../../output/sparkline.ts';
import { formatTable } from '../../output/table.ts';
import { sanitizeForTerminal, truncateToWidth, formatJsonLine } from '../../output/terminal-text.ts';
import { formatQueryString, type SearchParameters } from '../../client/trace-pages.ts';

/** The maximum number of groups that a node returns. */
const maxGroups = 1_000;
const defaultGroupLimit = 100;
/** The width of a row, excluding the value and the sparkline. */
const statisticsWidth = 53;
const minNameWidth = 10;

/** Appended when the node has not yet counted the whole time range. */
export const incompleteCountsHint = ' Older spans have not been counted yet: try a shorter time range.';

/** Returns a percentage such as `1.0%`. A nonzero rate is never rounded to zero. */
export function formatErrorRate(errorCount: number, callCount: number): string {
  const percent = (100 * errorCount) / callCount;
  return errorCount === 0 ? '-' : percent < 0.1 ? '<0.1%' : `${percent.toFixed(1)}%`;
}

interface GroupSettings {
  readonly url: string;
  readonly sort: keyof typeof groupOrders;
  readonly json: boolean;
  readonly limit: number;
  readonly 'time-zone'?: string | null;
}

export async function showGroups(
  groupKey: string,
  parameters: SearchParameters,
  settings: GroupSettings,
): Promise<void> {
  const { url, sort, json, limit } = settings;
  // The server returns the groups with the most calls, so any other order needs as many as it allows.
  const requestedLimit = String(sort === 'calls' ? Math.min(maxGroups, Math.max(defaultGroupLimit, limit)) : maxGroups);
  const path = `/api/v1/groups${formatQueryString({ ...parameters, by: groupKey, limit: requestedLimit })}`;
  const { body: response, isPartial } = await fetchStatistics<GroupsResponse>(url, path, parameters['archive'] ?? null);
  const { groups, others: overflowGroup, without: unsetGroup } = response;
  const shownGroups = groups.toSorted(groupOrders[sort]).slice(0, limit);
  if (sort !== 'calls' && overflowGroup !== null)
    process.stderr.write(`Warning: --sort covers only the ${pluralize(groups.length, 'value')} with the most calls.\n`);
  if (json) {
    const extraGroups = [
      { group: 'others', counted: overflowGroup },
      { group: 'without', counted: unsetGroup },
    ].flatMap(({ group, counted: statistics }) => (statistics === null ? [] : [{ group, value: null, ...statistics }]));
    await printAll(
      [...shownGroups.map((valueGroup) => ({ group: 'value', ...valueGroup })), ...extraGroups]
        .map(summarizeGroup)
        .map(formatJsonLine),
    );
    return;
  }
  const rows = [
    ...shownGroups.map((group) => formatRow(toKeyLabel(sanitizeForTerminal(group.value)), group)),
    ...(overflowGroup === null ? [] : [formatRow(othersLabel, overflowGroup)]),
    ...(unsetGroup === null ? [] : [formatRow(unsetLabel, unsetGroup)]),
  ];
  const fromMs = Math.max(response.fromMs, response.summarisedFrom ?? 0);
  const sinceText = `since ${formatShortTime(fromMs, settings['time-zone'])}`;
  if (rows.length === 0) {
    await printAll([
      isPartial
        ? 'No span matches among those that were read.\n'
        : `No span matches ${sinceText}. Try a wider time range, for example last:1d.\n`,
    ]);
    return;
  }
  const header = [
    sanitizeForTerminal(groupKey).toUpperCase(),
    'CALLS',
    'ERRORS',
    'P50',
    'P95',
    'LONGEST',
    ...(computeColumnLayout(minNameWidth, statisticsWidth).hasSparkline ? [sparklineTitle] : []),
  ];
  await printAll([
    `${formatTable(header, rows)}\n\n${describeCoverage(response, shownGroups.length)} ${sinceText}.${fromMs > response.fromMs ? incompleteCountsHint : ''}\n`,
  ]);
}

function summarizeGroup(group: GroupStatistics): object {
  const { fineDurations: _fine, calls: overTime, ...rest } = group;
  return { ...rest, calls: sumCalls(group), errors: sumErrors(group), overTime };
}

function formatRow(title: string, group: GroupStatistics): string[] {
  const { calls, longestNs, p50Ns, p95Ns } = group;
  const [callCount, errorCount] = [sumCalls(group), sumErrors(group)];
  const { nameWidth, hasSparkline } = computeColumnLayout(minNameWidth, statisticsWidth);
  return [
    truncateToWidth(title, nameWidth),
    String(callCount),
    formatErrorRate(errorCount, callCount),
    ...[p50Ns, p95Ns, longestNs].map((ns) => (ns === null ? '-' : formatDuration(BigInt(ns)))),
    ...(hasSparkline ? [renderSparkline(downsample(calls, sparklineTitle.length))] : []),
  ];
}

/** Returns a phrase such as `20 of 34 values, between 90 and 100 spans,`. */
function describeCoverage(
  { groups, counted: countAccuracy, more: hasUncountedSpans }: GroupsResponse,
  shownCount: number,
): string {
  if (groups.length === 0) return 'No matching span has this key';
  const values = `${shownCount === groups.length ? '' : `${shownCount} of `}${pluralize(groups.length, 'value')}`;
  const accuracy = formatCountAccuracy(countAccuracy);
  return `${values}${hasUncountedSpans === true ? ', some with more spans than were counted,' : ''}${accuracy === '' ? '' : `, ${accuracy},`}`;
}
