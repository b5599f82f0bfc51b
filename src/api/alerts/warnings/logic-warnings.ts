/** Finds queries and thresholds whose outcome does not depend on the traffic. */
import { getMeasureUnit } from '../../../common/measures.ts';
import { applyComparison } from '../../../query/filter/value-predicates.ts';
import { getPrimarySpanCondition } from '../../../query/language/query-rewrites.ts';
import { negateIf, type SpanCondition, type TraceCondition } from '../../../query/language/query.ts';
import { type AlertRule, listTraceConjuncts, type ThresholdRule } from '../../../service/alerts/alert-rule.ts';
import { canMatchAll } from './satisfiability.ts';

/** Each group costs a search. */
const maxCheckedGroups = 5;

const failedSpans: SpanCondition = { kind: 'status', value: 2 };

const listGroups = (traces: TraceCondition, kind: 'some' | 'none'): SpanCondition[] =>
  listTraceConjuncts(traces)
    .flatMap((conjunct) => (conjunct.kind === kind ? [conjunct.spans] : []))
    .slice(0, maxCheckedGroups);

/** Returns what every span of a matching trace meets. */
export const listTraceConstraints = (traces: TraceCondition): SpanCondition[] => [
  ...listTraceConjuncts(traces).filter(
    (conjunct): conjunct is TraceCondition & { kind: 'duration' } =>
      conjunct.kind === 'duration' && conjunct.operator.startsWith('<'),
  ),
  ...listGroups(traces, 'none').map((spans) => negateIf(true, spans)),
];

export function listLogicWarnings(rule: AlertRule): string[] {
  const contradiction = findContradiction(rule);
  const warnings = contradiction === null ? [] : [contradiction];
  if (listGroups(rule.traces, 'none').some((spans) => !canMatchAll([spans], { hasSingleValues: true })))
    warnings.push(
      'The conditions in a `!{...}` group contradict each other, so the group excludes no trace. Give each span its own `!{...}`.',
    );
  if (rule.kind === 'threshold') return contradiction === null ? [...warnings, ...checkThreshold(rule)] : warnings;
  if (rule.afterMs === 0 && listGroups(rule.traces, 'none').length > 0)
    warnings.push(
      'With `after: 0s`, a span that arrives just after the trigger counts as missing. Allow time for the other services to export their spans.',
    );
  return warnings;
}

function findContradiction({ traces, tenant }: AlertRule): string | null {
  const [groups, constraints] = [listGroups(traces, 'some'), listTraceConstraints(traces)];
  const excludesAnyGroup = (conditions: readonly SpanCondition[], hasSingleValues = false): boolean =>
    groups.some((spans) => !canMatchAll([spans, ...conditions], { hasSingleValues }));
  const advice = 'Conditions separated by spaces apply to the same span: join them with `or`, or use separate braces.';
  if (excludesAnyGroup([])) return `The query never matches, because its conditions contradict each other. ${advice}`;
  if (excludesAnyGroup([{ kind: 'tenant', test: { kind: 'equals', text: tenant } }]))
    return `The query never matches, because \`quorate.tenant:\` excludes the rule's tenant, ${tenant}. Select the tenant with the key \`tenant\` instead.`;
  if (excludesAnyGroup(constraints))
    return 'The query never matches, because a `!{...}` group or a `trace<` condition excludes every span that it requires.';
  if (!canMatchAll(listTraceConjuncts(traces).filter((conjunct) => conjunct.kind === 'duration')))
    return "The query never matches, because its conditions on the trace's duration contradict each other.";
  if (excludesAnyGroup([], true))
    return `The query matches only if a span has several values for the same attribute. ${advice}`;
  return null;
}

function checkThreshold(rule: ThresholdRule): string[] {
  const { condition, measure, bound } = rule;
  const outcome = findFixedOutcome(rule);
  if (outcome !== null) {
    const effect = outcome.isExceeded ? 'always holds' : 'never holds';
    return [`The threshold \`${condition}\` ${effect}: ${outcome.reason}.`];
  }
  if (measure.kind === 'error_rate' && bound === 1 && !condition.includes('%'))
    return [`The threshold \`${condition}\` compares with 100%. Write 1% or 100%.`];
  return [];
}

/** Returns null if the outcome depends on the spans. */
function findFixedOutcome(rule: ThresholdRule): { readonly isExceeded: boolean; readonly reason: string } | null {
  const { measure, operator, bound, traces } = rule;
  const decide = (min: number, max: number, reason: string) => {
    const isExceeded = applyComparison(min, operator, bound);
    return isExceeded === applyComparison(max, operator, bound) ? { isExceeded, reason } : null;
  };
  const canMeasure = (spans: SpanCondition): boolean =>
    canMatchAll([spans, getPrimarySpanCondition(traces), ...listTraceConstraints(traces)]);
  const unit = getMeasureUnit(measure);
  if (unit === 'number' && measure.kind !== 'cost') return null;
  const outcome =
    unit === 'ratio'
      ? decide(0, 1, 'an error rate is between 0% and 100%, and 1 means 100%')
      : decide(0, Infinity, 'this measure is never negative');
  if (outcome !== null) return outcome;
  if ((unit === 'ratio' || measure.kind === 'errors') && !canMeasure(failedSpans))
    return decide(0, 0, 'the query excludes failed spans');
  if (unit === 'ratio' && !canMeasure(negateIf(true, failedSpans)))
    return decide(1, 1, 'the query selects only failed spans, so remove `error` from it');
  if (unit !== 'nanoseconds' || measure.kind === 'sum') return null;
  const exceeding: SpanCondition = { kind: 'duration', operator, ns: BigInt(bound) };
  if (!canMeasure(exceeding)) return { isExceeded: false, reason: 'the query excludes spans of such durations' };
  if (canMeasure(negateIf(true, exceeding))) return null;
  return { isExceeded: true, reason: 'the query selects only spans of such durations, so use `count` instead' };
}
