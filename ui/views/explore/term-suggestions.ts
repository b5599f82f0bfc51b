/** Suggests measures and grouping keys from the attributes of the stored spans. */
import { formatQueryKey, toGroupKey } from '../../search-box/query-syntax.ts';
import type { Suggestion } from '../../search-box/completion.ts';
import { getJson } from '../../api.ts';
import type { ViewPeriod } from '../../shared/period.ts';
import { normalizeMeasure } from './explore-query.ts';
import { describeMeasure, tryParseMeasure } from './measure-format.ts';

export interface KnownAttribute {
  /** Quoted if it would otherwise name a built-in field. */
  readonly key: string;
  readonly isNumeric: boolean;
}

export async function fetchKnownAttributes(period: ViewPeriod, signal: AbortSignal): Promise<KnownAttribute[]> {
  type Body = { readonly attributes: readonly { readonly name: string; readonly types: readonly string[] }[] };
  const { attributes } = await getJson<Body>('/api/v1/attributes', period.getParameters(), signal);
  return attributes.map(({ name, types }) => ({
    key: name === 'duration' ? '"duration"' : toGroupKey(formatQueryKey(name)),
    isNumeric: types.includes('integer') || types.includes('double'),
  }));
}

const builtInKeys: readonly Suggestion[] = [
  { text: 'service', description: 'Service name' },
  { text: 'operation', description: 'Span name' },
  { text: 'version', description: 'Service version' },
  { text: 'to', description: 'Destination address' },
  { text: 'kind', description: 'Span kind' },
  { text: 'status', description: 'Span status' },
];
const maxSuggestions = 100;

/** Keeps the candidates that contain every typed word, in any order. */
function filterByWords(candidates: readonly Suggestion[], typedText: string): Suggestion[] {
  const words = typedText.toLowerCase().split(/[\s()]+/);
  return candidates
    .filter(({ text, description }) => words.every((word) => `${text} ${description}`.toLowerCase().includes(word)))
    .slice(0, maxSuggestions);
}

/** The attribute list is a sample, so an unknown key is offered too, after the known ones. */
export function suggestKeys(attributes: readonly KnownAttribute[], typedText: string): Suggestion[] {
  const candidates = [...builtInKeys, ...attributes.map(({ key }) => ({ text: key, description: '' }))];
  const matches = filterByWords(candidates, typedText);
  if (typedText === '') return matches;
  const exact = candidates.find(({ text }) => text === typedText);
  if (exact !== undefined) return [exact, ...matches.filter((match) => match !== exact)];
  const text = /^[^"].*[\s,]/.test(typedText) ? formatQueryKey(typedText) : typedText;
  return [...matches.filter((match) => match.text !== text), { text, description: 'Use as typed' }];
}

export function suggestMeasures(attributes: readonly KnownAttribute[], typedText: string): Suggestion[] {
  const numericKeys = attributes.filter(({ isNumeric }) => isNumeric).map(({ key }) => key);
  const functions = ['sum', 'avg', 'p50', 'p95', 'p99', 'max', 'min'];
  const names = [
    ...['count', 'errors', 'error_rate', 'rate', 'traces', 'cost'],
    ...['p50', 'p95', 'p99', 'avg', 'max'].map(normalizeMeasure),
    ...functions.flatMap((name) => numericKeys.map((key) => `${name}(${key})`)),
    ...['min', 'sum'].map(normalizeMeasure),
    ...['service', 'operation', 'version', ...attributes.map(({ key }) => key)].map((key) => `distinct(${key})`),
  ];
  const toSuggestion = (text: string): Suggestion => ({
    text,
    description: describeMeasure(text)
      .replace(/^p([\d.]+) .*/s, 'Percentile')
      .replace(/^(Sum|Average|M\w+|Distinct) .*/s, '$1'),
  });
  const matches = filterByWords(names.map(toSuggestion), typedText);
  if (tryParseMeasure(typedText) === null) return matches;
  const exact = normalizeMeasure(typedText);
  return [toSuggestion(exact), ...matches.filter(({ text }) => text !== exact)];
}
