/** A rule's recent firings and closings. They are read from the log, so they are loaded only on request. */
import { useState } from 'preact/hooks';
import type { AlertHistory } from '../../../src/common/alert-history-types.ts';
import type { AlertRuleStatus, AlertCloseReason, AlertTransition } from '../../../src/common/alert-types.ts';
import { tenantHeader } from '../../../src/common/tenants.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { buildRequestPath, sendRequest } from '../../api.ts';
import { formatClock, pluralize } from '../../format.ts';
import { settings } from '../../settings.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { formatGroup, TraceCaveats, useCollapsedRows } from './alert-rows.tsx';

interface RuleHistoryProps {
  readonly rule: AlertRuleStatus;
  readonly cell: string | null;
}

const maxTransitions = 100;

/** Only a recovery is green: after any other closing, the problem may persist. */
const badges: Readonly<Record<AlertTransition['state'] | AlertCloseReason, readonly [label: string, color: string]>> = {
  firing: ['Fired', 'error'],
  gap: ['Gap', 'warn'],
  recovered: ['Recovered', 'good'],
  // The events that version 1.0.0 stored have no reason.
  resolved: ['Resolved', ''],
  expired: ['Expired', 'warn'],
  deleted: ['Deleted', ''],
  'no-data': ['No data', 'warn'],
  'rule-changed': ['Rule changed', ''],
};

export function RuleHistory(props: RuleHistoryProps) {
  const [isOpen, setIsOpen] = useState(false);
  return (
    <>
      <button class="bare" aria-expanded={isOpen} onClick={() => setIsOpen(!isOpen)}>
        {isOpen ? 'Hide history' : 'Show history'}
      </button>
      {isOpen ? <TransitionList {...props} /> : null}
    </>
  );
}

/** Changes when an alert of the rule opens or closes, which reloads the history without waiting for the next poll. */
const summarizeAlerts = ({ state, gapAtMs, overflowCount, openTraces, threshold }: AlertRuleStatus): string =>
  JSON.stringify([state, gapAtMs, overflowCount, openTraces, threshold?.groups.map((group) => group.sinceMs)]);

function TransitionList({ rule, cell }: RuleHistoryProps) {
  const { value, error, retry } = useRequest(
    summarizeAlerts(rule),
    async (signal) => {
      const path = buildRequestPath('/api/v1/alerts/history', { alert: rule.alert, limit: maxTransitions, cell });
      const response = await sendRequest(path, {
        signal,
        headers: { [tenantHeader]: encodeURIComponent(rule.tenant) },
      });
      return (await response.json()) as AlertHistory;
    },
    { keepsPrevious: true, pollIntervalMs: minuteMs },
  );
  const { listed, toggle } = useCollapsedRows(value?.transitions ?? []);
  if (error !== null) return <ErrorMessage error={error} retry={retry} />;
  if (value === null) return <p class="quiet">Loading…</p>;
  return (
    <div>
      <ul class="alert-rows" aria-label={`History of ${rule.alert}`}>
        {listed.map((transition, index) => (
          <TransitionRow key={index} {...transition} />
        ))}
      </ul>
      {toggle}
      {listed.length < value.transitions.length ? null : <p class="quiet">{describeOlderHistory(value)}</p>}
    </div>
  );
}

function describeOlderHistory({ transitions, older }: AlertHistory): string {
  const isEmpty = transitions.length === 0;
  if (older === 'none') return isEmpty ? 'No firings or closings.' : '';
  const reason = older === 'expired' ? 'Older history has expired.' : 'Older history was not read.';
  return isEmpty ? `No recent firings or closings. ${reason}` : reason;
}

function TransitionRow(transition: AlertTransition) {
  const { state, reason, timeMs, traceId, group, count, value, formattedValue } = transition;
  const [label, color] = badges[reason ?? state];
  return (
    <li>
      <time>{formatClock(timeMs, settings.value.zone)}</time>
      <span class="row-state">
        <span class={`badge ${color}`}>{label}</span>
      </span>
      {traceId === undefined ? null : reason === 'deleted' ? (
        <code>{traceId}</code>
      ) : (
        <a class="plain" href={`/ui/trace/${traceId}`}>
          <code>{traceId}</code>
        </a>
      )}
      {group === undefined ? null : <span>{formatGroup(group)}</span>}
      {count === undefined ? null : <span>{pluralize(count, 'trace')} of the overflow</span>}
      {value === undefined ? null : <b>{formattedValue ?? Number(value.toPrecision(6))}</b>}
      {state === 'gap' ? <span>Some spans could not be evaluated.</span> : null}
      <TraceCaveats {...transition} />
    </li>
  );
}
