/** Drafts an alert rule from a search or a chart, and writes it as a rules file (docs/alerts.md). */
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
}

const windowMinutes = 5;
/** The suggested threshold is this multiple of the chart's overall value. */
const thresholdFactor = 1.5;

/** A rule has no grouping, so `row` can restrict it to one group of the chart. */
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
  };
}

function suggestThreshold({ query, response, period }: ExploreResult, row?: ExploreRow): string {
  const index = query.measures.indexOf(query.sort);
  const scale = isCumulative(query.sort) ? (windowMinutes * minuteMs) / period.durationMs : 1;
  const value = thresholdFactor * scale * Number((row?.current ?? response.total).values[index]);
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

/** An empty `tenant` is omitted. */
export function formatRuleYaml(draft: RuleDraft, tenant: string): string {
  const fields = {
    tenant,
    query: draft.query,
    ...(draft.kind === 'trace' ? { after: draft.after } : { window: draft.window, for: draft.for }),
  };
  const formatLine = (key: string, value: string): string => `    ${key}: ${formatScalar(value.trim())}\n`;
  return [
    `rules:\n  - alert: ${formatScalar(draft.name.trim())}\n`,
    // Even an empty threshold is written, because its absence would make this a trace rule.
    draft.kind === 'threshold' ? formatLine('threshold', draft.threshold) : '',
    ...Object.entries(fields).map(([key, value]) => (value.trim() === '' ? '' : formatLine(key, value))),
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
