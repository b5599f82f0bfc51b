/** `quorate trace search --by KEY`: the matching spans by the values of a field or an attribute. */
import type { ResolvedSettings, searchSettings } from '../../../config/command-flags.ts';
import { formatCountAccuracy, formatDuration } from '../../../common/format.ts';
import { sumCalls, sumErrors, groupOrders } from '../../../common/group-orders.ts';
import type { GroupStatistics, GroupsResponse } from '../../../common/api-types.ts';
import { fetchJson } from '../../client/fetch-json.ts';
import { formatShortTime } from '../../output/local-time.ts';
import { printAll } from '../../output/print.ts';
import { computeColumnLayout, renderSparkline, sparklineTitle, downsample } from '../../output/sparkline.ts';
import { formatTable } from '../../output/table.ts';
import { sanitize, truncateToWidth, formatJsonLine } from '../../output/terminal-text.ts';
import { formatQueryString, type SearchParameters } from '../../client/trace-pages.ts';
import { count } from './trace-tree.ts';

/** The most that a node lists. */
const groupsMax = 1_000;
const groupsByDefault = 100;
/** What a row takes besides the value and the bars. */
const figureColumns = 53;
const minNameColumns = 10;

/** For numbers that the node has not finished. */
export const olderHint = ' Older spans are not counted yet: try a shorter time.';

/** `1.0 %`. What is there is never 0 %. */
export function failedText(failed: number, total: number): string {
  const percent = (100 * failed) / total;
  return failed === 0 ? '-' : percent < 0.1 ? '<0.1 %' : `${percent.toFixed(1)} %`;
}

type Settings = Pick<ResolvedSettings<typeof searchSettings>, 'url' | 'sort' | 'json' | 'limit'>;

export async function showGroups(by: string, parameters: SearchParameters, settings: Settings): Promise<void> {
  const { url, sort, json, limit } = settings;
  const asked = String(Math.min(groupsMax, Math.max(groupsByDefault, limit)));
  const path = `/api/v1/groups${formatQueryString({ ...parameters, by, limit: asked })}`;
  const answer = (await fetchJson(url, path)) as GroupsResponse;
  const { groups, others, without } = answer;
  const shown = groups.toSorted(groupOrders[sort]).slice(0, limit);
  if (json) {
    const rest = [
      { group: 'others', counted: others },
      { group: 'without', counted: without },
    ].flatMap(({ group, counted }) => (counted === null ? [] : [{ group, value: null, ...counted }]));
    await printAll([...shown.map((one) => ({ group: 'value', ...one })), ...rest].map(summaryOf).map(formatJsonLine));
    return;
  }
  const rows = [
    ...shown.map((group) => rowOf(sanitize(group.value) || '(empty)', group)),
    ...(others === null ? [] : [rowOf('(others)', others)]),
    ...(without === null ? [] : [rowOf('(not set)', without)]),
  ];
  const fromMs = Math.max(answer.fromMs, answer.summarisedFrom ?? 0);
  const time = `since ${formatShortTime(fromMs)}`;
  if (rows.length === 0) {
    await printAll([`No span matches ${time}. Try a longer time, for example last:1d.\n`]);
    return;
  }
  const header = [
    sanitize(by).toUpperCase(),
    'CALLS',
    'ERRORS',
    'P50',
    'P95',
    'LONGEST',
    ...(computeColumnLayout({ minNameColumns, figureColumns }).hasSparkline ? [sparklineTitle] : []),
  ];
  await printAll([
    `${formatTable(header, rows)}\n\n${reachOf(answer, shown.length)} ${time}.${fromMs > answer.fromMs ? olderHint : ''}\n`,
  ]);
}

function summaryOf(group: GroupStatistics): object {
  const { fineDurations: _fine, calls: overTime, ...rest } = group;
  return { ...rest, calls: sumCalls(group), errors: sumErrors(group), overTime };
}

function rowOf(title: string, group: GroupStatistics): string[] {
  const { calls, longestNs, p50Ns, p95Ns } = group;
  const [total, failed] = [sumCalls(group), sumErrors(group)];
  const { nameColumns, hasSparkline } = computeColumnLayout({ minNameColumns, figureColumns });
  return [
    truncateToWidth(title, nameColumns),
    String(total),
    failedText(failed, total),
    ...[p50Ns, p95Ns, longestNs].map((ns) => (ns === null ? '-' : formatDuration(BigInt(ns)))),
    ...(hasSparkline ? [renderSparkline(downsample(calls, sparklineTitle.length))] : []),
  ];
}

/** `20 of 34 values, estimated from 12 % of the spans,` */
function reachOf({ groups, counted, more }: GroupsResponse, shown: number): string {
  if (groups.length === 0) return 'No matching span has this key';
  const values = `${shown === groups.length ? '' : `${shown} of `}${count(groups.length, 'value')}`;
  const about = formatCountAccuracy(counted);
  return `${values}${more === true ? ', some with more spans than were counted,' : ''}${about === '' ? '' : `, ${about},`}`;
}
