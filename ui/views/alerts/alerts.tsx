/** The Alerts view: each rule with its state, its lag and its open traces. */
import './alerts.css';
import type { AlertRuleStatus, AlertsResponse } from '../../../src/common/alert-types.ts';
import { defaultTenant } from '../../../src/common/tenants.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { capitalize, formatClock, formatInterval, pluralize } from '../../format.ts';
import { formatUrl } from '../../router.ts';
import { settings } from '../../settings.ts';
import { sendRequest } from '../../api.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { Card, EmptyState, PageHeader } from '../../shared/layout.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { fetchFromCells } from './fetch-cells.ts';
import { FiredTraces } from './fired-traces.tsx';

const pollIntervalMs = 5_000;
const highLagMs = minuteMs;

/** In the order of the list. */
const badges = {
  firing: { label: 'Firing', color: 'error' },
  pending: { label: 'Pending', color: 'warn' },
  unknown: { label: 'Unknown', color: 'warn' },
  waiting: { label: 'Waiting', color: '' },
  ok: { label: 'OK', color: 'good' },
} as const;

/** A rule that is failing or far behind keeps its last state, which must not be shown as healthy. */
const getDisplayState = ({ state, error, lagMs }: AlertRuleStatus): keyof typeof badges =>
  state === 'ok' && (error !== null || lagMs >= highLagMs) ? 'unknown' : state;
const getRank = (rule: AlertRuleStatus): number => Object.keys(badges).indexOf(getDisplayState(rule));

function describeRules(rules: readonly AlertRuleStatus[], isComplete: boolean): string {
  const states = rules.map(getDisplayState);
  const describe = (count: number, predicate: string): string =>
    `${count === rules.length ? '' : `${count} of `}${pluralize(rules.length, 'alert rule')} ${count === 1 ? 'is' : 'are'} ${predicate}.`;
  const firingCount = states.filter((state) => state === 'firing').length;
  const staleCount = states.filter((state) => state === 'unknown' || state === 'waiting').length;
  if (firingCount > 0) return describe(firingCount, 'firing');
  if (!isComplete) return 'Not all alert rules could be checked.';
  if (staleCount > 0) return describe(staleCount, 'not up to date');
  return rules.length === 0 ? 'Alerts' : 'No alert rule is firing.';
}

export function AlertsView() {
  const { value, error, retry } = useRequest(
    'alerts',
    (signal) =>
      fetchFromCells('/api/v1/alerts', {}, async (path) => {
        const response = await sendRequest(path, { signal });
        return { headers: response.headers, body: (await response.json()) as AlertsResponse };
      }),
    { pollIntervalMs },
  );
  const rules = (value?.responses ?? [])
    .flatMap(({ cellLabel, body }) => body.rules.map((rule) => ({ ...rule, cellLabel })))
    .sort((a, b) => getRank(a) - getRank(b));
  const isComplete = error === null && value?.failures.length === 0;
  return (
    <div class="page">
      <PageHeader title={value === null ? 'Alerts' : describeRules(rules, isComplete)}>
        <p class="quiet">
          To draft a rule, choose <i>Create alert rule</i> in a <a href="/ui/">search</a> or a{' '}
          <a href="/ui/explore">chart</a>.
        </p>
      </PageHeader>
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      {value?.failures.map((message) => (
        <p key={message} class="notice warn">
          {message}
        </p>
      ))}
      {isComplete && rules.length === 0 ? (
        <Card>
          <EmptyState title="No alert rules">
            <p>
              A rule fires when a trace matches a query or lacks a span, or when a measure crosses a threshold. Start
              the nodes with <code>--alert-rules FILE</code> to load rules.
            </p>
          </EmptyState>
        </Card>
      ) : null}
      {rules.map((rule) => (
        <RuleCard key={`${rule.cellLabel} ${rule.tenant} ${rule.alert}`} {...rule} />
      ))}
    </div>
  );
}

function buildRuleLink({ query: q, threshold }: AlertRuleStatus): string {
  if (threshold === null) return formatUrl({ path: '/ui/', parameters: { q } });
  const measure = threshold.condition.replace(/\s*[<>][^<>]*$/, '');
  return formatUrl(
    measure === 'cost'
      ? { path: '/ui/agents', parameters: { q, by: 'model' } }
      : { path: '/ui/explore', parameters: { q, measure } },
  );
}

function RuleCard(rule: AlertRuleStatus & { readonly cellLabel: string | null }) {
  const { alert, tenant, cellLabel, query, threshold, sinceMs, lagMs, error, gapAtMs, openTraces, hasOverflow } = rule;
  const { label, color } = badges[getDisplayState(rule)];
  const { zone } = settings.value;
  const tags = [
    ...(cellLabel === null ? [] : [cellLabel]),
    ...(tenant === defaultTenant ? [] : [`Tenant ${tenant}`]),
    ...Object.entries(rule.labels).map((entry) => entry.join(': ')),
  ];
  return (
    <article class="card alert-rule" aria-label={alert}>
      <header>
        <span class={`badge ${color}`}>{label}</span>
        <h2>{alert}</h2>
        {sinceMs === null ? null : <span class="quiet">since {formatClock(sinceMs, zone)}</span>}
        {tags.map((tag) => (
          <span key={tag} class="badge">
            {tag}
          </span>
        ))}
        <div class="toolbar">
          <a class="button" href={buildRuleLink(rule)}>
            {threshold === null ? 'Search traces' : 'View chart'}
          </a>
        </div>
      </header>
      {error === null ? null : <p class="notice error">The last evaluation failed: {error}</p>}
      {gapAtMs === null ? null : (
        <p class="notice warn">
          At {formatClock(gapAtMs, zone)}, spans expired before this rule had evaluated them. Alerts may have been
          missed.
        </p>
      )}
      <dl>
        {Object.entries(rule.annotations).flatMap(([name, text]) => [
          <dt key={name}>{capitalize(name)}</dt>,
          <dd key={`${name} text`}>{text}</dd>,
        ])}
        <dt>Query</dt>
        <dd>{query === '' ? 'All spans' : <code>{query}</code>}</dd>
        <dt>Fires when</dt>
        {threshold === null ? (
          <dd>A trace matches after {formatInterval(rule.afterMs)}</dd>
        ) : (
          <>
            <dd>
              <code>{threshold.condition}</code> over {formatInterval(threshold.windowMs)}
              {threshold.forMs === 0 ? '' : `, for ${formatInterval(threshold.forMs)}`}
            </dd>
            <dt>Latest value</dt>
            <dd>{threshold.formattedValue ?? '–'}</dd>
          </>
        )}
        <dt>Lag</dt>
        <dd class={lagMs >= highLagMs ? 'warn' : ''}>
          {rule.state === 'waiting' ? 'Not evaluated yet' : formatInterval(lagMs)}
        </dd>
        {openTraces.length === 0 && !hasOverflow ? null : (
          <>
            <dt>Open traces</dt>
            <dd>
              {openTraces.length}
              {hasOverflow ? ', and more that the rule is not tracking yet' : ''}
              <FiredTraces traces={openTraces} />
            </dd>
          </>
        )}
      </dl>
    </article>
  );
}
