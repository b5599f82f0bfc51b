/** The declarations of `GET /api/v1/aggregate`, and of the check of its inputs. */
import { z } from 'zod';
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { measureSyntax, parseMeasure } from '../../common/measures.ts';
import { minuteMs, MiB } from '../../common/units.ts';
import type { KeyPartition } from '../../query/budget/key-partition.ts';
import { defaultGroupLimit } from '../../query/measure/report/group-ranking.ts';
import { distinctStates } from '../../query/measure/measure-plan.ts';
import { parseMeasureStep } from '../parameters/measure-steps.ts';
import { getRepeatedParameter } from '../parameters/parameters.ts';
import {
  aggregationRange,
  booleanField,
  calendarFields,
  durationRange,
  enumField,
  field,
  optionalString,
  positiveIntegerField,
  q,
  queryTimeout,
  readHeaders,
  stringField,
  warningHeader,
} from './fields.ts';
import type { Route, RouteField } from './route.ts';
import { archiveField } from './archive-parameter.ts';

/** Ignores empty values, as in the unfilled field of a form. */
export const repeatedField = <Item>(
  max: number,
  description: string,
  parse: (text: string) => Item,
): RouteField<Item[]> => ({
  schema: z.array(z.string()).max(max).optional().describe(`${description} Repeat the parameter for up to ${max}.`),
  parse: (source, name) => {
    const texts = getRepeatedParameter(source, name).filter((text) => text !== '');
    if (texts.length <= max) return texts.map(parse);
    throw badRequest(`${name} accepts at most ${max} values, got ${texts.length}`);
  },
});

export function checkSingleKey(name: string, text: string): string {
  if (!text.includes(',') || text.startsWith('"')) return text;
  throw badRequest(
    `${name} takes one key: repeat the parameter for several, or quote an attribute whose name has a comma`,
  );
}

function parseOriginMs(value: unknown): number | null {
  if (value === undefined) return null;
  if (typeof value === 'string' && /^\d{1,15}$/.test(value) && Number(value) % minuteMs === 0) return Number(value);
  throw badRequest('originMs must be the start of a minute, in milliseconds since the Unix epoch');
}

function parseGroupHashes(value: unknown): number[] | null {
  if (value === undefined) return null;
  if (typeof value === 'string' && /^[\d,]*$/.test(value)) return value.match(/\d+/g)?.map(Number) ?? [];
  throw badRequest('selectedGroups must be a comma-separated list of numbers');
}

function parsePartition(value: unknown, name: string): KeyPartition | null {
  if (value === undefined) return null;
  const match = typeof value === 'string' ? /^(\d{1,6})\/(\d{1,6})$/.exec(value) : null;
  const [index, count] = [Number(match?.[1]), Number(match?.[2])];
  if (index < count) return { index, count };
  throw badRequest(`${name} must be an index and a larger count, such as 0/4`);
}

const maxStateBytes = 512 * MiB;

export const aggregateRoute = {
  method: 'GET',
  role: 'read',
  gateway: 'merge',
  path: '/api/v1/aggregate',
  isReport: true,
  checksQuery: true,
  summary: 'Compute measures of matching spans, by group and over time',
  query: {
    q,
    measure: repeatedField(limits.aggregateMeasuresMax, `One of ${measureSyntax}. Defaults to count.`, parseMeasure),
    by: repeatedField(
      limits.aggregateKeysMax,
      'A grouping key: an attribute, or a field such as `service`, `operation`, `status` or `model`. `root.KEY` reads a key from the root span.',
      (text) => checkSingleKey('by', text),
    ),
    sort: stringField('The measure that ranks the groups. Defaults to the first one.'),
    order: enumField(['desc', 'asc'], 'Whether the groups with the highest or the lowest values are listed.'),
    limit: positiveIntegerField(
      defaultGroupLimit,
      limits.statisticsSeriesMax,
      'The maximum number of groups. It is lowered if their series would have more than 100,000 values.',
    ),
    ...aggregationRange,
    ...calendarFields,
    step: field(
      optionalString,
      'Also return series with steps of this length: `auto`, milliseconds, or a duration such as `5m`. It must be whole seconds, and divide the range into at most 1,440 steps. With `timeZone`, steps such as `1d`, `1w` and `1mo` follow the calendar.',
      parseMeasureStep,
    ),
    heatmap: stringField('Also return the distribution of `duration` or of a numeric attribute in each step.'),
    ...durationRange,
    timeout: queryTimeout,
    archive: archiveField(
      'With the archive, `timeout` defaults to `max`, and only conditions, keys and measures of single spans are supported.',
    ),
    estimate: booleanField(
      'Estimate distinct counts above 10,000, with a standard error of 1%. This works for any number of values. An error has `canEstimate: true` if this would avoid it.',
    ),
    mergeable: booleanField('Return intermediate state in an internal format. Gateways use it to merge their cells.'),
    originMs: field(optionalString, 'The start of the first step of `mergeable`, in milliseconds.', parseOriginMs),
    selectedGroups: field(optionalString, 'The hashes of the groups that `mergeable` keeps apart.', parseGroupHashes),
    groupPartition: field(optionalString, 'The hash partition of the groups that `mergeable` ranks.', parsePartition),
    rowPartition: field(
      optionalString,
      'The hash partition of the groups that `mergeable` keeps apart.',
      parsePartition,
    ),
    valuePartition: field(optionalString, 'The hash partition of the values that `mergeable` returns.', parsePartition),
    distinctState: enumField(distinctStates, 'What `mergeable` returns for distinct counts.'),
    maxStateBytes: positiveIntegerField(
      maxStateBytes,
      maxStateBytes,
      'The size of a partition beyond which `mergeable` reports an overflow.',
    ),
  },
  response: {
    description: 'The top groups, the remainder and the total.',
    json: 'aggregateResult',
    binary: 'application/msgpack',
    headers: { ...readHeaders, ...warningHeader },
  },
} as const satisfies Route;

export const checkQueryRoute = {
  method: 'GET',
  role: 'read',
  gateway: 'merge',
  path: '/api/v1/query-warnings',
  summary: 'Check a query against the settings of the cluster',
  audit: { isAudited: false, isTraced: false },
  query: {
    q,
    measure: aggregateRoute.query.measure,
    key: repeatedField(limits.exportColumnsMax, 'A grouping key or a column.', String),
  },
  response: {
    description: 'Why the query may find nothing, or less than it should. Searches and reports include these warnings.',
    json: 'queryWarnings',
    headers: { 'Quorate-Gaps': readHeaders['Quorate-Gaps'] },
  },
} as const satisfies Route;
