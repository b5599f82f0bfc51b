/** Autocompletion for the query language. */
import { isTenantName, type TenantList } from '../../src/common/tenants.ts';
import { genAiKeys } from '../../src/otlp/agents/genai-keys.ts';
import { getCachedJson } from './request-cache.ts';
import { formatQueryKey, formatQueryValue, type PartialWord, spanKinds } from './query-syntax.ts';
import { fetchMatchingConditions } from './query-correction.ts';
import { buildSearchLink, isSameSearch, type SavedSearch, savedSearches } from './saved-searches.ts';
import { teamSearches } from '../team-settings.ts';
import { canBePathSegment } from '../match-path.ts';

export interface Suggestion {
  /** Replaces the word before the caret. */
  readonly text: string;
  readonly description: string;
  /** Opened instead, because a saved search with a time range or filters is more than its text. */
  readonly url?: string;
}

const maxSuggestions = 9;
/**
 * The suggestion for each kind of condition. Null if users never type that kind, or if it is suggested together
 * with a value.
 */
export const suggestionsByKind: Readonly<Record<string, Suggestion | null>> = {
  service: { text: 'service:', description: 'Service name' },
  operation: { text: 'operation:', description: 'Span name' },
  status: { text: 'error', description: 'Failed spans' },
  root: { text: 'root', description: 'Root spans' },
  duration: { text: '>200ms', description: 'Span duration' },
  trace: { text: 'trace>2s', description: 'Trace duration' },
  last: { text: 'last:1h', description: 'Time range' },
  'span-kind': { text: 'kind:', description: 'Span kind' },
  to: { text: 'to:', description: 'Destination address' },
  peer: { text: 'to_host:', description: 'Called host and port' },
  database: { text: 'to_database:', description: 'Called database' },
  'to-queue': { text: 'to_queue:', description: 'Queue that the span sends to' },
  'from-queue': { text: 'from_queue:', description: 'Queue that the span receives from' },
  callee: { text: 'callee:', description: 'Service that answered the call' },
  caller: { text: 'caller:', description: 'Service whose call the span answers' },
  relative: { text: 'parent_service:', description: 'Service of the parent span' },
  version: { text: 'version:', description: 'Service version' },
  text: { text: 'text:', description: 'Full-text search' },
  said: { text: 'said:', description: 'Agent message text (by role: said.user:)' },
  tool: { text: 'tool:', description: 'Agent tool name' },
  model: { text: 'model:', description: 'Model name' },
  agent: { text: 'agent:', description: 'Agent name' },
  conversation: { text: 'conversation:', description: 'Conversation ID' },
  tenant: { text: 'quorate.tenant:', description: 'Tenant' },
  writer: { text: 'quorate.writer:', description: 'Client that sent the span' },
  'status-message': { text: 'status_message:', description: 'Status message' },
  'trace-id': null,
  'span-id': null,
  attribute: null,
};
const fieldSuggestions: readonly Suggestion[] = Object.values(suggestionsByKind).filter(
  (suggestion) => suggestion !== null,
);

const fetchServices = async (): Promise<string[]> =>
  (await getCachedJson<{ series: readonly { name: string }[] }>('/api/v1/services')).series.map(({ name }) => name);

/** Returns the addresses called by `service`, or by any service if it is null, busiest first. */
const fetchAddresses = async (service: string | null): Promise<string[]> => {
  type CallSeries = { readonly name: string; readonly to: string };
  const { series } = await getCachedJson<{ series: readonly CallSeries[] }>('/api/v1/services?by=address');
  return series.filter(({ name, to }) => to !== '' && (service ?? name) === name).map(({ to }) => to);
};

const fetchAttributeValues = async (path: string): Promise<string[]> =>
  (await getCachedJson<{ values: readonly { value: string | number | boolean }[] }>(path)).values.map(({ value }) =>
    String(value),
  );

const fetchVersions = (service: string | null): Promise<string[]> => {
  const serviceFilter = service === null ? '' : `&service=${encodeURIComponent(service)}`;
  return fetchAttributeValues(`/api/v1/attributes/service.version/values?limit=50${serviceFilter}`);
};

/** Each agent SDK uses different attribute keys for the same field. */
const agentAttributeKeys: Readonly<Record<string, readonly string[]>> = {
  tool: genAiKeys.tool,
  model: genAiKeys.model,
  agent: genAiKeys.agent,
  conversation: genAiKeys.conversation,
};
const fetchAgentValues = async (keys: readonly string[]): Promise<string[]> =>
  (await Promise.all(keys.map((key) => fetchAttributeValues(`/api/v1/attributes/${key}/values?limit=50`)))).flat();

/** Returns the names that start with `typedText`, followed by those that contain it. */
export function rankMatches(names: readonly string[], typedText: string): string[] {
  const term = typedText.replaceAll('"', '').toLowerCase();
  const rank = (name: string): number => {
    const offset = name.toLowerCase().indexOf(term);
    return offset === -1 ? 2 : offset === 0 ? 0 : 1;
  };
  return [...new Set(names)].filter((name) => rank(name) < 2).sort((a, b) => rank(a) - rank(b));
}

/** Suggests stored operation names and attribute values that match `typedText`. */
const suggestStoredValues = async (typedText: string): Promise<Suggestion[]> =>
  (await fetchMatchingConditions(typedText.replaceAll('"', '')))
    .filter(({ condition }) => !condition.startsWith('service:'))
    .map(({ condition }) => ({
      text: `${condition} `,
      description: condition.startsWith('operation:') ? 'Operation' : 'Attribute value',
    }));

/** Suggests the saved searches whose names match `typedText`, or all saved searches if `typedText` is empty. */
export const suggestSavedSearches = (searches: readonly SavedSearch[], typedText: string): Suggestion[] =>
  searches
    .filter(({ name }) => typedText === '' || name?.toLowerCase().includes(typedText.toLowerCase()) === true)
    .filter((search, index, matches) => matches.findIndex((match) => isSameSearch(match, search)) === index)
    .map((search) => ({
      text: search.q,
      description: search.name ?? 'Recent search',
      ...(search.parameters && { url: buildSearchLink(search) }),
    }));

/**
 * Returns completions for `word`. The whole `query` is needed because the suggested operation names depend on the
 * service that it selects.
 */
export async function getSuggestions(query: string, word: PartialWord): Promise<Suggestion[]> {
  const savedMatches =
    query.trim() === word.text
      ? suggestSavedSearches([...teamSearches.peek(), ...savedSearches.peek()], word.text)
      : [];
  const conditions = (await suggestConditions(query, word)).filter(({ text }) =>
    savedMatches.every((suggestion) => suggestion.text !== text),
  );
  return [...savedMatches, ...conditions];
}

/** Suggests fields, services, attribute keys and values for a word that has no operator yet. */
async function suggestForBareWord(word: string): Promise<Suggestion[]> {
  const { attributes } = await getCachedJson<{ attributes: readonly { name: string }[] }>('/api/v1/attributes');
  const keys = attributes.map(({ name }) => name);
  const serviceConditions = (await fetchServices()).map((name) => `service:${formatQueryValue(name)}`);
  const term = word.toLowerCase();
  if (term === '') return [...fieldSuggestions];
  const anyAttribute = {
    text: `*=${formatQueryValue(word.replaceAll('"', ''))} `,
    description: 'Value in any attribute',
  };
  return [
    ...fieldSuggestions.filter(({ text }) => text.startsWith(term) || text.startsWith(`quorate.${term}`)),
    ...rankMatches(serviceConditions, term)
      .filter((text) => text.slice('service:'.length).includes(term))
      .map((text) => ({ text: `${text} `, description: 'Service' })),
    ...rankMatches(keys, term).map((key) => ({ text: `${formatQueryKey(key)}=`, description: 'Attribute' })),
    ...(await suggestStoredValues(term)),
    ...(/\w/.test(term) ? [anyAttribute] : []),
  ];
}

async function suggestConditions(query: string, word: PartialWord): Promise<Suggestion[]> {
  const [, field = '', operator = '', typedText = ''] =
    /^("(?:\\.|[^"\\])*"|[^\s:=<>"]+)(:|=)(.*)$/s.exec(word.text) ?? [];
  const suggestValues = (names: readonly string[], description: string): Suggestion[] =>
    rankMatches(names, typedText).map((name) => ({
      text: `${field}${operator}${formatQueryValue(name)} `,
      description,
    }));
  const service = /(?:^|[\s({])service[:=]("?)([^\s"]+)\1/.exec(query)?.[2] ?? null;
  let suggestions: Suggestion[];
  if (field === '') suggestions = await suggestForBareWord(word.text);
  else if (field === 'service') suggestions = suggestValues(await fetchServices(), 'Service');
  else if (['parent_service', 'callee', 'caller'].includes(field) && operator === ':')
    suggestions = suggestValues(await fetchServices(), 'Service');
  else if (field === 'kind') suggestions = suggestValues(spanKinds, '');
  else if (field === 'quorate.tenant' && operator === ':')
    suggestions = suggestValues(
      (await getCachedJson<TenantList>('/api/v1/tenants')).selected.filter(isTenantName),
      'Tenant',
    );
  else if (field === 'to' && operator === ':') suggestions = suggestValues(await fetchAddresses(service), 'Address');
  else if (field === 'version' && operator === ':')
    suggestions = suggestValues(await fetchVersions(service), 'Version');
  else if (Object.hasOwn(agentAttributeKeys, field) && operator === ':')
    suggestions = suggestValues(await fetchAgentValues(agentAttributeKeys[field] ?? []), '');
  else if (field === 'operation' || field === 'name') {
    if (service === null)
      return (await suggestStoredValues(typedText))
        .filter(({ text }) => text.startsWith('operation:'))
        .map(({ text, description }) => ({ text: text.replace('operation:', field + operator), description }))
        .slice(0, maxSuggestions);
    const path = `/api/v1/services/${encodeURIComponent(service)}/operations`;
    const { operations } = await getCachedJson<{ operations: readonly { name: string }[] }>(path);
    suggestions = suggestValues(
      operations.map(({ name }) => name),
      `Operation of ${service}`,
    );
  } else if (operator === '=' && field !== '*') {
    const key = field.startsWith('"') ? (JSON.parse(field) as string) : field;
    const path = canBePathSegment(key)
      ? `/api/v1/attributes/${encodeURIComponent(key)}/values?limit=50`
      : `/api/v1/attributes/values?limit=50&key=${encodeURIComponent(key)}`;
    const prefix = encodeURIComponent(typedText.replaceAll('"', ''));
    const prefixMatches = prefix === '' ? [] : await fetchAttributeValues(`${path}&prefix=${prefix}`);
    suggestions = suggestValues(prefixMatches.length > 0 ? prefixMatches : await fetchAttributeValues(path), '');
  } else return [];
  return suggestions.filter(({ text }) => text.trim() !== word.text).slice(0, maxSuggestions);
}
