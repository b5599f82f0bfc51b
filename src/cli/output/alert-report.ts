/** The text of `quorate alert list` and `quorate alert test`. */
import {
  type AlertBacktest,
  type AlertGroup,
  type AlertRuleStatus,
  type AlertsResponse,
  type AlertTransition,
  listAlertNotices,
} from '../../common/alert-types.ts';
import { formatCount, pluralize } from '../../common/format.ts';
import { defaultTenant } from '../../common/tenants.ts';
import { getRuleKey, type RuleIdentity } from '../../service/alerts/alert-rule.ts';
import { formatLocalTime } from './local-time.ts';
import { formatTable } from './table.ts';

const maxPrintedTransitions = 20;
const maxPrintedGroups = 20;

export const formatAlertTime = (timeMs: number): string => formatLocalTime(timeMs).slice(0, -4);

const formatName = (rule: RuleIdentity): string => (rule.tenant === defaultTenant ? rule.alert : getRuleKey(rule));

const formatGroup = (group: AlertGroup): string =>
  Object.entries(group)
    .map(([key, value]) => `${key}=${/^[\w./:@-]+$/.test(value) ? value : JSON.stringify(value)}`)
    .join(' ') || '(no value)';

const indent = (line: string): string => `  ${line}`;

export function renderAlertRules(response: AlertsResponse): string[] {
  const { rules, deliveryFailures, isStopped } = response;
  const failures = deliveryFailures.map(
    ({ target, error, sinceMs }) =>
      `Delivery to ${target} has been failing since ${formatAlertTime(sinceMs)}: ${error}`,
  );
  const rows = rules.map((rule) => [
    formatName(rule),
    formatState(rule),
    rule.sinceMs === null ? '-' : formatAlertTime(rule.sinceMs),
    isStopped ? '-' : `${Math.round(rule.lagMs / 1_000)} s`,
    String(rule.examined),
    rule.lastSeenAtMs === null ? 'never' : formatAlertTime(rule.lastSeenAtMs),
    formatRuleValue(rule),
  ]);
  return [
    ...listAlertNotices(response).flatMap((notice) => [notice, '']),
    ...(rules.length === 0
      ? ['No alert rules. Add them to a file, and pass it to the nodes with --alert-rules.']
      : formatTable(['RULE', 'STATE', 'SINCE', 'LAG', 'EXAMINED', 'LAST SEEN', 'VALUE'], rows).split('\n')),
    ...(failures.length === 0 ? [] : ['', ...failures]),
    ...rules.flatMap(renderDetails),
  ];
}

/** A plain `ok` means that the rule has examined spans, and could have fired. */
function formatState({ state, error, lastSeenAtMs, unreadable, warnings }: AlertRuleStatus): string {
  if (error !== null) return state === 'ok' ? 'error' : `${state} (error)`;
  if (state !== 'ok') return state;
  if (lastSeenAtMs === null) return 'no data';
  return warnings.length > 0 || unreadable > 0 ? 'ok (warning)' : state;
}

function formatRuleValue({ threshold, openTraces, hasOverflow, overflowCount }: AlertRuleStatus): string {
  if (threshold === null) {
    const overflow = overflowCount > 0 ? `, and ${formatCount(overflowCount)} more` : hasOverflow ? ', and more' : '';
    return `${pluralize(openTraces.length, 'open trace')}${overflow}`;
  }
  const { condition, formattedValue, by, groups } = threshold;
  if (by.length === 0) return `${formattedValue ?? 'no value'} (${condition})`;
  const pendingCount = groups.filter(({ state }) => state === 'pending').length;
  const counts = [
    `${pluralize(groups.length - pendingCount, 'group')} firing`,
    ...(pendingCount > 0 ? [`${formatCount(pendingCount)} pending`] : []),
    ...(overflowCount > 0 ? [`and ${formatCount(overflowCount)} more`] : []),
  ];
  return `${counts.join(', ')} (${condition} by ${by.join(', ')})`;
}

function renderDetails(rule: AlertRuleStatus): string[] {
  const groups = (rule.threshold?.groups ?? []).toSorted(
    (a, b) => Number(a.state === 'pending') - Number(b.state === 'pending'),
  );
  const lines = [
    ...(rule.error === null ? [] : [`error: ${rule.error}`]),
    ...(rule.gapAtMs === null ? [] : [`gap: some spans could not be evaluated at ${formatAlertTime(rule.gapAtMs)}`]),
    ...renderCaveats(rule),
    ...groups
      .slice(0, maxPrintedGroups)
      .map(
        ({ group, state, sinceMs, formattedValue }) =>
          `${formatAlertTime(sinceMs)}  ${formatGroup(group)}  ${state}${formattedValue === null ? '' : ` at ${formattedValue}`}`,
      ),
    ...(groups.length > maxPrintedGroups
      ? [`and ${formatCount(groups.length - maxPrintedGroups)} more: use --json to list all groups`]
      : []),
    ...rule.openTraces.map(
      ({ traceId, firedAtMs, unconfirmed, unreplicated }) =>
        `${formatAlertTime(firedAtMs)}  ${traceId}${unconfirmed ? '  unconfirmed' : ''}${unreplicated ? `  unreplicated: ${unreplicated.join(', ')}` : ''}`,
    ),
  ];
  return lines.length === 0 ? [] : ['', formatName(rule), ...lines.map(indent)];
}

function renderCaveats(rule: Pick<AlertRuleStatus, 'kind' | 'unreadable' | 'late' | 'warnings'>): string[] {
  const { kind, unreadable, late, warnings } = rule;
  return [
    ...(unreadable > 0 ? [`unreadable: ${pluralize(unreadable, kind === 'trace' ? 'trace' : 'value')}`] : []),
    ...(late > 0 ? [`late: ${pluralize(late, 'span')}`] : []),
    ...warnings.map((warning) => `warning: ${warning}`),
  ];
}

export function renderBacktest(result: AlertBacktest, formatValue: (value: number) => string): string[] {
  const { fired, transitions, skipped, examined, lastSeenAtMs, summary } = result;
  const values = result.values.flatMap(({ value }) => value ?? []);
  const shown = transitions.slice(0, maxPrintedTransitions);
  const omittedCount = fired - shown.filter(({ state }) => state === 'firing').length;
  const scope = skipped.length > 0 ? ' in the part that was tested' : '';
  const lastSeen = lastSeenAtMs === null ? '' : `, last seen ${formatAlertTime(lastSeenAtMs)}`;
  const examinedText = summary.replace(/^E/, 'e').replace(/\.$/, '');
  const lines = [
    ...shown.map((transition) => `${formatAlertTime(transition.timeMs)}  ${formatTransition(transition, formatValue)}`),
    ...(omittedCount > 0 ? [`and ${formatCount(omittedCount)} more`] : []),
    ...(values.length > 0
      ? [`values from ${formatValue(Math.min(...values))} to ${formatValue(Math.max(...values))}`]
      : []),
    ...(examined ? [`${examinedText}${lastSeen}`] : []),
    // The summary has the late spans.
    ...renderCaveats({ ...result, late: 0 }),
    ...skipped.map((reason) => `skipped: ${reason}`),
  ];
  return [
    '',
    `${formatName(result)} would have fired ${pluralize(fired, 'time')}${scope}${examined === 0 ? ', and examined nothing' : ''}`,
    ...lines.map(indent),
  ];
}

function formatTransition(transition: AlertTransition, formatValue: (value: number) => string): string {
  const { state, traceId, group, reason, value } = transition;
  if (traceId !== undefined && state === 'firing') return traceId;
  const subject = traceId ?? (group && formatGroup(group));
  return [
    subject === undefined ? state : `${subject}  ${state}`,
    ...(value === undefined ? [] : [`at ${formatValue(value)}`]),
    ...(reason === undefined || reason === state ? [] : [`(${reason.replace('-', ' ')})`]),
  ].join(' ');
}
