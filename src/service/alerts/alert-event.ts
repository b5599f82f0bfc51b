/**
 * Alert events. An `alert` entry with transitions holds everything that its event needs, so all nodes serve the same
 * event, whatever rules they have.
 */
import type { AlertTransition } from '../../common/alert-types.ts';
import { defaultTenant } from '../../common/tenants.ts';
import type { Visibility } from '../../query/visibility.ts';
import type { Entry } from '../../raft/types.ts';
import { splitAlertRecord } from '../../store/log/alert-record.ts';
import { parseJson } from '../../store/record.ts';
import type { TombstoneSet } from '../../store/tombstone-set.ts';
import type { BlockEvent, EventIdentity } from '../block-event.ts';
import { getRuleKey, type RuleDescription, type RuleSet } from './alert-rule.ts';
import { type AlertState, describeRule } from './alert-state.ts';
import { expandAlertAnnotations } from '../../common/annotation-templates.ts';

interface StoredAlertEvent {
  /** The previous entry that has an event, or 0. The webhook follows this chain instead of reading every block. */
  readonly previousIndex: number;
  readonly url: string | null;
  readonly rules: readonly RuleDescription[];
  readonly transitions: readonly AlertTransition[];
}

const maxTextLines = 10;
const maxSummaryLength = 200;

function selectRules(rules: readonly RuleDescription[], transitions: readonly AlertTransition[]): RuleDescription[] {
  const keys = new Set(transitions.map(getRuleKey));
  return rules.filter((rule) => keys.delete(getRuleKey(rule))).map(describeRule);
}

export function createStoredEvent(
  transitions: readonly AlertTransition[],
  { url, rules }: RuleSet,
  state: AlertState,
): StoredAlertEvent {
  const descriptions = [...rules, ...Object.values(state.rules).map(({ description }) => description)];
  return { previousIndex: state.lastEventIndex, url, rules: selectRules(descriptions, transitions), transitions };
}

/** Returns null if the entry has no transitions. */
export function decodeStoredEvent(entry: Entry): StoredAlertEvent | null {
  const { event } = splitAlertRecord(entry);
  return event.length === 0 ? null : (parseJson(event, `alert entry ${entry.index}`) as StoredAlertEvent);
}

/** Returns the page of the web UI that shows the trace or, without one, the rules. */
export const formatAlertLink = (url: string, tenant: string, traceId?: string): string =>
  `${url}/ui/${traceId === undefined ? 'alerts' : `trace/${traceId}`}${tenant === defaultTenant ? '' : `?tenant=${tenant}`}`;

function formatTransition(transition: AlertTransition, url: string | null, summary: string | undefined): string {
  const {
    alert,
    tenant,
    state,
    reason,
    group = {},
    count,
    formattedValue,
    traceId,
    unconfirmed,
    unreplicated,
  } = transition;
  return [
    `[${state}] ${tenant === defaultTenant ? alert : getRuleKey(transition)}`,
    ...Object.entries(group).map(([key, value]) => `${key}=${value}`),
    formattedValue && `at ${formattedValue}`,
    count && `for ${count} traces`,
    reason === state ? undefined : reason && `(${reason})`,
    summary && `- ${summary.slice(0, maxSummaryLength).toWellFormed()}`,
    url === null ? traceId : formatAlertLink(url, tenant, traceId),
    unconfirmed && '(unconfirmed)',
    unreplicated && `(${unreplicated.join(', ')} may have unreplicated spans)`,
  ]
    .filter((part) => part !== undefined)
    .join(' ');
}

/** Returns null if no transition is visible. Of a deleted trace, only the closing is, since a receiver may await it. */
export function createAlertEvent(
  entry: Entry,
  visibility: Visibility,
  tombstones: TombstoneSet | null,
  { id, source }: EventIdentity,
): BlockEvent | null {
  const stored = visibility.includesAllServices ? decodeStoredEvent(entry) : null;
  if (stored === null) return null;
  const isVisible = ({ tenant, traceId, reason }: AlertTransition): boolean =>
    visibility.allowsTenant(tenant) &&
    (traceId === undefined || reason !== undefined || tombstones?.has(Buffer.from(traceId, 'hex'), 0, tenant) !== true);
  // Offsets count hidden transitions too, so that a deletion does not shift them.
  const eventEnd = 1 + stored.transitions.findLastIndex(isVisible);
  const split = (maxBytes: number, start: number, end = eventEnd): BlockEvent[] => {
    const transitions = stored.transitions.slice(start, end).filter(isVisible);
    if (transitions.length === 0) return [];
    const part = formatEvent(entry, { ...stored, transitions }, { id: end === eventEnd ? id : `${id}.${end}`, source });
    if (transitions.length === 1 || Buffer.byteLength(part.json) <= maxBytes) return [part];
    const middle = (start + end) >> 1;
    return [...split(maxBytes, start, middle), ...split(maxBytes, middle, end)];
  };
  const [event] = split(Infinity, 0);
  return event === undefined ? null : { ...event, split };
}

function formatEvent(
  entry: Entry,
  { url, rules, transitions: stored }: StoredAlertEvent,
  { id, source }: EventIdentity,
): BlockEvent {
  const rulesByKey = new Map(rules.map((rule) => [getRuleKey(rule), rule]));
  const transitions = stored.map((transition): AlertTransition => {
    const rule = rulesByKey.get(getRuleKey(transition));
    const annotations = rule === undefined ? {} : expandAlertAnnotations(rule, transition);
    return Object.keys(annotations).length === 0 ? transition : { ...transition, annotations };
  });
  const lines = transitions.slice(0, maxTextLines).map((transition) => {
    const { summary } = { ...rulesByKey.get(getRuleKey(transition))?.annotations, ...transition.annotations };
    return formatTransition(transition, url, transition.state === 'firing' ? summary : undefined);
  });
  if (transitions.length > maxTextLines) lines.push(`and ${transitions.length - maxTextLines} more`);
  const event = {
    specversion: '1.0',
    id,
    source,
    type: 'io.quorate.alerts.changed',
    // oxlint-disable-next-line no-restricted-globals -- It formats a time, and does not read the clock.
    time: new Date(entry.timeMs).toISOString(),
    datacontenttype: 'application/json',
    // Chat webhooks display this field.
    text: lines.join('\n'),
    data: { index: entry.index, transitions, rules: selectRules(rules, transitions) },
  };
  return { id, json: JSON.stringify(event) };
}
