/** Drafts an alert rule from a search or a chart, and writes it as an item of a rules file (docs/alerts.md). */
import { minuteMs } from '../../../src/common/units.ts';
import { capitalize } from '../../format.ts';
import { addSpanCondition } from '../../search-box/narrow-query.ts';
import type { ExploreRow } from '../explore/explore-rows.ts';
import type { ExploreResult } from '../explore/fetch-result.ts';
import { isCumulative } from '../explore/measure-format.ts';
import { ensureSpanCondition, setLastCondition } from '../traces/search-period.ts';
import type { SearchCriteria } from '../traces/search.ts';

export interface RuleSource {
  readonly search: Pick<SearchCriteria, 'q' | 'over' | 'upTo'>;
  readonly chart?: { readonly result: ExploreResult; readonly rows: readonly ExploreRow[] };
}

/** The fields as typed. The node validates them when it runs the backtest. */
export interface RuleDraft {
  readonly kind: 'trace' | 'threshold';
  readonly name: string;
  readonly query: string;
  readonly after: string;
  readonly threshold: string;
  readonly window: string;
  readonly for: string;
  /** Comma-separated keys. */
  readonly by: string;
}

const windowMinutes = 5;
/** The suggested threshold is this multiple of the chart's overall value. */
const thresholdFactor = 1.5;

/** The other spellings that Explore accepts for the keys by which a rule can group. */
const groupKeyAliases = new Map([
  ['service.name', 'service'],
  ['service.version', 'version'],
]);

/**
 * The rule is grouped like the chart, unless `row` restricts it to one group. A key that rules do not support is kept,
 * so that the node rejects it with an explanation.
 */
export function draftRule({ search: { q, over, upTo }, chart }: RuleSource, row?: ExploreRow): RuleDraft {
  const terms = setLastCondition(row?.current.query ?? q, null);
  const bounds = [over && `>${Number(over) / 1e6}ms`, upTo && `<=${Number(upTo) / 1e6}ms`].join(' ').trim();
  // Without a span condition, a search selects root spans, and a chart selects all spans.
  const query = addSpanCondition(chart === undefined ? ensureSpanCondition(terms) : terms, bounds);
  // A name that drops a negation would say the opposite of the rule.
  const spelled = terms.replaceAll(/!\{|(?<![^\s({])-(?=[^\s\d])/g, ' without ').replaceAll(/[\w.]+![=~]/g, ' not ');
  const words = `${spelled.replaceAll(/[\w.]+[:=]/g, ' ')} ${chart?.result.query.sort ?? ''}`;
  return {
    kind: chart === undefined ? 'trace' : 'threshold',
    name:
      words
        .match(/\b[a-z][a-z\d]*|(?<=_)[a-z]+/gi)
        ?.map(capitalize)
        .join('')
        .slice(0, 60) ?? 'NewAlert',
    query,
    after: '1m',
    threshold: chart === undefined ? 'count > 10' : suggestThreshold(chart.result, row),
    window: `${windowMinutes}m`,
    for: '',
    by: (row === undefined ? (chart?.result.query.by ?? []) : [])
      .map((key) => groupKeyAliases.get(key) ?? key)
      .join(', '),
  };
}

function suggestThreshold({ query, response, period }: ExploreResult, row?: ExploreRow): string {
  const index = query.measures.indexOf(query.sort);
  const scale = isCumulative(query.sort) ? (windowMinutes * minuteMs) / period.durationMs : 1;
  // No group would ever reach the sum of all groups.
  const isSplit = isCumulative(query.sort) && response.groups.length > 0;
  const samples = row === undefined ? (isSplit ? response.groups : [response.total]) : [row.current];
  const value = thresholdFactor * scale * Math.max(...samples.map(({ values }) => Number(values[index])));
  const round = (number: number): number => Number(number.toPrecision(2));
  const unit = response.measures[index]?.unit;
  if (unit === 'nanoseconds')
    return `${query.sort} > ${value < 1e9 ? `${round(value / 1e6)}ms` : `${round(value / 1e9)}s`}`;
  if (unit === 'ratio') return `${query.sort} > ${Math.min(90, Math.max(1, round(100 * value)))}%`;
  return `${query.sort} > ${unit === 'count' ? Math.ceil(round(value)) : round(value)}`;
}

/** Quotes everything that YAML could read as anything but the same string. */
function formatScalar(text: string): string {
  if (/^(?:[a-z][\w-]*|\d+[smhd])$/i.test(text) && !/^(?:true|false|null|yes|no|on|off|y|n)$/i.test(text)) return text;
  return /\p{Cc}/u.test(text) ? JSON.stringify(text) : `'${text.replaceAll("'", "''")}'`;
}

/** Appends a number if the name is taken, because a node rejects a file in which a tenant has a name twice. */
export function findFreeName(name: string, takenNames: ReadonlySet<string>): string {
  let freeName = name;
  for (let number = 2; takenNames.has(freeName); number += 1) freeName = `${name}${number}`;
  return freeName;
}

/** The line that a rules file has once, before its rules. */
export const rulesFileHeader = 'rules:\n';

/** Returns the lines that follow `rulesFileHeader` or another rule. An empty `tenant` is omitted. */
export function formatRuleYaml(draft: RuleDraft, tenant: string): string {
  const fields = {
    tenant,
    query: draft.query,
    ...(draft.kind === 'trace' ? { after: draft.after } : { window: draft.window, for: draft.for }),
  };
  const formatLine = (key: string, value: string): string => `    ${key}: ${formatScalar(value.trim())}\n`;
  const keys = draft.kind === 'trace' ? [] : (draft.by.match(/[^\s,]+/g) ?? []);
  return [
    `  - alert: ${formatScalar(draft.name.trim())}\n`,
    // Even an empty threshold is written, because its absence would make this a trace rule.
    draft.kind === 'threshold' ? formatLine('threshold', draft.threshold) : '',
    ...Object.entries(fields).map(([key, value]) => (value.trim() === '' ? '' : formatLine(key, value))),
    keys.length === 0 ? '' : `    by: [${keys.map(formatScalar).join(', ')}]\n`,
  ].join('');
}

const unitFactors: Readonly<Record<string, number>> = {
  '': 1,
  '%': 0.01,
  ns: 1,
  us: 1e3,
  µs: 1e3,
  ms: 1e6,
  s: 1e9,
  m: 60e9,
  h: 3_600e9,
};

/** Returns the limit of a threshold such as `p99 > 2s`, in the unit of its measure. Returns null if it is not that simple. */
export function parseThresholdLimit(threshold: string): number | null {
  const [, number, unit = ''] = /[<>]=?\s*(-?[\d.]+(?:e[+-]?\d+)?)\s*([%a-zµ]*)\s*$/.exec(threshold) ?? [];
  const limit = Number(number) * (unitFactors[unit] ?? NaN);
  return Number.isFinite(limit) ? limit : null;
}
