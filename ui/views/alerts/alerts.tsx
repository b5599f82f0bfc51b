/** The Alerts view: failed deliveries, and a card for each rule. */
import './alerts.css';
import { useEffect } from 'preact/hooks';
import { listAlertNotices } from '../../../src/common/alert-types.ts';
import { firingRuleCount } from '../../firing-rules.tsx';
import { formatClock } from '../../format.ts';
import { settings } from '../../settings.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { Card, EmptyState, PageHeader } from '../../shared/layout.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { fetchAlertRules } from './fetch-cells.ts';
import { RuleCard } from './rule-card.tsx';
import { describeRules, getStateRank } from './rule-state.ts';
import { ManualLink } from '../../shared/manual-link.tsx';

const pollIntervalMs = 5_000;

export function AlertsView() {
  const { value, error, retry } = useRequest('alerts', fetchAlertRules, { pollIntervalMs });
  const rules = (value?.responses ?? [])
    .flatMap(({ body, ...cell }) =>
      body.rules.map((rule) => ({ ...rule, ...cell, isStopped: body.isStopped === true })),
    )
    .sort((a, b) => getStateRank(a) - getStateRank(b));
  const isComplete = error === null && value?.failures.length === 0;
  const hasRejectedFile = value?.responses.some(({ body }) => body.rejectedFile !== undefined) === true;
  // The badge is polled less often, and must not contradict this page.
  useEffect(() => {
    if (value !== null) firingRuleCount.value = rules.filter(({ state }) => state === 'firing').length;
  }, [value]);
  return (
    <div class="page">
      <PageHeader
        title={value === null ? 'Alerts' : describeRules(rules, isComplete && !hasRejectedFile)}
        actions={
          <ManualLink page="alerts" class="button">
            Guide
          </ManualLink>
        }
      />
      {error === null ? null : <ErrorMessage error={error} retry={retry} />}
      {value?.failures.map((message) => (
        <p key={message} class="notice warn">
          {message}
        </p>
      ))}
      {value?.responses.flatMap(({ cellLabel, body }) =>
        listAlertNotices(body).map((notice) => (
          <p key={`${cellLabel} ${notice}`} class="notice error" role="alert">
            {cellLabel === null ? '' : `${cellLabel}: `}
            {notice}
          </p>
        )),
      )}
      {value?.responses.flatMap(({ cellLabel, body }) =>
        body.deliveryFailures.map(({ target, sinceMs, error: reason }) => (
          <p key={`${cellLabel} ${target}`} class="notice error">
            {cellLabel === null ? '' : `${cellLabel}: `}Delivery to <code>{target}</code> has been failing since{' '}
            {formatClock(sinceMs, settings.value.zone)}: {reason}
          </p>
        )),
      )}
      {isComplete && !hasRejectedFile && rules.length === 0 ? (
        <Card>
          <EmptyState title="No alert rules">
            <p>
              A rule fires when a trace matches a query or lacks a span, or when a measure crosses a threshold. Start
              the nodes with <code>--alert-rules FILE</code> to load rules.
            </p>
            <p>
              To draft a rule, choose <i>Create alert rule</i> in a <a href="/ui/">search</a> or a{' '}
              <a href="/ui/explore">chart</a>.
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
