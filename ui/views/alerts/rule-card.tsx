/** One rule of the Alerts view: its state, what it has examined, its open alerts and its history. */
import type { AlertRuleStatus, AlertGroupKey, AlertGroupStatus } from '../../../src/common/alert-types.ts';
import { defaultTenant } from '../../../src/common/tenants.ts';
import { formatClock, formatCount, formatInterval } from '../../format.ts';
import { formatUrl } from '../../router.ts';
import { splitQuery } from '../../search-box/query-syntax.ts';
import { settings } from '../../settings.ts';
import { formatGroup, useCollapsedRows } from './alert-rows.tsx';
import type { CellIdentity } from './fetch-cells.ts';
import { FiredTraces } from './fired-traces.tsx';
import { RuleAnnotations } from './rule-annotations.tsx';
import { CoverageLosses, formatExamined, RuleWarnings } from './rule-coverage.tsx';
import { RuleHistory } from './rule-history.tsx';
import { getDisplayState, highLagMs, type ListedRule, stateBadges } from './rule-state.ts';

function buildRuleLink({ query: q, threshold }: AlertRuleStatus): string {
  if (threshold === null) return formatUrl({ path: '/ui/', parameters: { q } });
  const measure = threshold.condition.replace(/\s*[<>][^<>]*$/, '');
  const by = threshold.by.join(',') || null;
  return formatUrl(
    measure === 'cost'
      ? { path: '/ui/agents', parameters: { q, by: 'model' } }
      : { path: '/ui/explore', parameters: { q, measure, ...(by !== null && { by }) } },
  );
}

export function RuleCard(rule: ListedRule & CellIdentity) {
  const { alert, tenant, cellLabel, query, threshold, sinceMs, lagMs, error, gapAtMs, openTraces, hasOverflow } = rule;
  const { by = [], groups = [] } = threshold ?? {};
  const { overflowCount, warnings } = rule;
  const { label, color } = stateBadges[getDisplayState(rule)];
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
      <RuleWarnings warnings={warnings} />
      <dl>
        <RuleAnnotations rule={rule} />
        <dt>Query</dt>
        <dd>{query === '' ? 'All spans' : <QueryText query={query} />}</dd>
        <dt>Fires when</dt>
        {threshold === null ? (
          <dd>A trace matches after {formatInterval(rule.afterMs)}</dd>
        ) : (
          <>
            <dd>
              <code>{threshold.condition}</code> over {formatInterval(threshold.windowMs)}
              {threshold.forMs === 0 ? '' : `, for ${formatInterval(threshold.forMs)}`}
              {by.length === 0 ? '' : `, by ${by.join(' and ')}`}
            </dd>
            <dt>{by.length === 0 ? 'Latest value' : 'Groups'}</dt>
            <dd>
              {by.length === 0 ? (
                (threshold.formattedValue ?? '–')
              ) : groups.length === 0 ? (
                'None is firing or pending'
              ) : (
                <GroupList by={by} groups={groups} />
              )}
              {overflowCount === 0 ? null : (
                <p class="warn">Open alerts that are not listed: {formatCount(overflowCount)}</p>
              )}
            </dd>
          </>
        )}
        {rule.state === 'waiting' ? null : (
          <>
            <dt>Examined</dt>
            <dd>
              {describeCoverage(rule)} <CoverageLosses {...rule} />
            </dd>
          </>
        )}
        <dt>Lag</dt>
        <dd class={rule.isStopped || lagMs >= highLagMs ? 'warn' : ''}>
          {rule.isStopped
            ? 'Evaluation has stopped'
            : rule.state === 'waiting'
              ? 'Not evaluated yet'
              : formatInterval(lagMs)}
        </dd>
        {threshold !== null || (openTraces.length === 0 && !hasOverflow && overflowCount === 0) ? null : (
          <>
            <dt>Open traces</dt>
            <dd>
              {describeOpenTraces(rule)}
              <FiredTraces traces={openTraces} tenant={tenant} />
            </dd>
          </>
        )}
        <dt>History</dt>
        <dd>
          <RuleHistory rule={rule} cell={rule.cell} />
        </dd>
      </dl>
    </article>
  );
}

function describeCoverage({ kind, threshold, examined, lastSeenAtMs }: AlertRuleStatus): string {
  if (lastSeenAtMs === null) return 'Nothing so far. If you expect matching spans, check the query and the tenant.';
  const period = threshold === null ? 'since the rule was loaded' : 'in the latest window';
  const lastSeen = formatClock(lastSeenAtMs, settings.value.zone);
  return `${formatExamined(examined, kind, threshold?.condition)} ${period}. Last seen at ${lastSeen}.`;
}

function describeOpenTraces({ openTraces, hasOverflow, overflowCount }: AlertRuleStatus): string {
  const count = openTraces.length;
  if (overflowCount > 0) return `${formatCount(count + overflowCount)}, of which ${count} can be listed`;
  return hasOverflow ? `${count}, and more that the rule is not tracking yet` : `${count}`;
}

function GroupList({
  by,
  groups,
}: {
  readonly by: readonly AlertGroupKey[];
  readonly groups: readonly AlertGroupStatus[];
}) {
  const { listed, toggle } = useCollapsedRows(
    groups.toSorted((a, b) => Number(b.state === 'firing') - Number(a.state === 'firing')),
  );
  return (
    <div>
      <ul class="alert-rows">
        {listed.map(({ group, state, sinceMs, formattedValue }) => (
          <li key={JSON.stringify(group)}>
            <span class={`badge ${stateBadges[state].color}`}>{stateBadges[state].label}</span>
            <span>{formatGroup(group, by)}</span>
            {formattedValue === null ? null : (
              <span title="Choose View chart for the latest value">
                <b>{formattedValue}</b> when it {state === 'firing' ? 'fired' : 'became pending'}
              </span>
            )}
            <span class="quiet">since {formatClock(sinceMs, settings.value.zone)}</span>
          </li>
        ))}
      </ul>
      {toggle}
    </div>
  );
}

/** Wraps only between terms, because a line that ends in `!` hides a negation. */
const QueryText = ({ query }: { readonly query: string }) => (
  <code>
    {splitQuery(query).map((token, index) =>
      token.trim() === '' ? (
        token
      ) : (
        <span key={index} class="query-term">
          {token}
        </span>
      ),
    )}
  </code>
);
