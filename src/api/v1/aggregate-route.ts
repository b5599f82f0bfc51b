/** The declaration of `GET /api/v1/aggregate`. */
import { z } from 'zod';
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { measureSyntax, parseMeasure } from '../../common/measures.ts';
import { defaultGroupLimit } from '../../query/measure/measure-report.ts';
import { getRepeatedParameter } from '../query/parameters.ts';
import { parseStepLength } from '../query/time-range.ts';
import {
  booleanField,
  durationRange,
  enumField,
  field,
  optionalString,
  positiveIntegerField,
  q,
  readHeaders,
  stringField,
  timeRange,
} from './fields.ts';
import type { Route, RouteField } from './route.ts';

/** Ignores empty values, as in the unfilled field of a form. */
const repeatedField = <Item>(max: number, description: string, parse: (text: string) => Item): RouteField<Item[]> => ({
  schema: z.array(z.string()).max(max).optional().describe(`${description} Repeat the parameter for up to ${max}.`),
  parse: (source, name) => {
    const texts = getRepeatedParameter(source, name).filter((text) => text !== '');
    if (texts.length <= max) return texts.map(parse);
    throw badRequest(`${name} accepts at most ${max} values, got ${texts.length}`);
  },
});

function checkGroupKey(text: string): string {
  if (!text.includes(',') || text.startsWith('"')) return text;
  throw badRequest('by takes one key: repeat the parameter for several, or quote an attribute whose name has a comma');
}

function parseGroupHashes(value: unknown): number[] | null {
  if (value === undefined) return null;
  if (typeof value === 'string' && /^[\d,]*$/.test(value)) return value.match(/\d+/g)?.map(Number) ?? [];
  throw badRequest('selectedGroups must be a comma-separated list of numbers');
}

export const aggregateRoute = {
  method: 'GET',
  role: 'read',
  gateway: 'merge',
  path: '/api/v1/aggregate',
  summary: 'Compute measures of matching spans, by group and over time',
  query: {
    q,
    measure: repeatedField(limits.aggregateMeasuresMax, `One of ${measureSyntax}. Defaults to count.`, parseMeasure),
    by: repeatedField(
      limits.aggregateKeysMax,
      'A grouping key: an attribute, or one of `service`, `version`, `operation`, `to`, `kind` and `status`.',
      checkGroupKey,
    ),
    sort: stringField('The measure that ranks the groups. Defaults to the first one.'),
    order: enumField(['desc', 'asc'], 'Whether the groups with the highest or the lowest values are listed.'),
    limit: positiveIntegerField(
      defaultGroupLimit,
      limits.statisticsSeriesMax,
      'The maximum number of groups. It is lowered if their series would have more than 100,000 values.',
    ),
    ...timeRange,
    step: field(
      optionalString,
      'Also return series with steps of this length: `auto`, milliseconds, or a duration such as `5m`. It is rounded up to whole seconds, and raised if the range is longer than 1,440 steps.',
      (value) => (value === undefined || value === '' ? null : value === 'auto' ? value : parseStepLength(value)),
    ),
    heatmap: stringField('Also return the distribution of `duration` or of a numeric attribute in each step.'),
    ...durationRange,
    mergeable: booleanField('Return intermediate state in an internal format. Gateways use it to merge their cells.'),
    selectedGroups: field(optionalString, 'The hashes of the groups that `mergeable` keeps apart.', parseGroupHashes),
  },
  response: {
    description: 'The top groups, the remainder and the total.',
    json: 'aggregateResult',
    binary: 'application/msgpack',
    headers: readHeaders,
  },
} as const satisfies Route;
