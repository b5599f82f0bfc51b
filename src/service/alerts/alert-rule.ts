/** Alert rules in their parsed form (docs/alerts.md). src/api/alerts/rules-file.ts reads them from YAML. */
import type { AlertGroupKey } from '../../common/alert-types.ts';
import type { SpanMeasure } from '../../common/measures.ts';
import { minuteMs } from '../../common/units.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import { hasLevel16Rules } from '../../replication/upgrade/rule-meaning.ts';

export interface RuleIdentity {
  readonly alert: string;
  readonly tenant: string;
}

export interface RuleDescription extends RuleIdentity {
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
}

interface BaseRule extends RuleDescription {
  /** The source of `traces`. It may contain personal data, so it is never stored or delivered. */
  readonly query: string;
  readonly traces: TraceCondition;
  readonly afterMs: number;
  /** The rule that the same text means below format level 17, if that differs. */
  readonly level16?: AlertRule;
  /** Marks such a rule. */
  readonly isLevel16?: true;
}

/** Its query is a conjunction with at least one positive group. */
export interface TraceRule extends BaseRule {
  readonly kind: 'trace';
  readonly expireAfterMs: number;
}

export interface Threshold {
  /** The source of the other fields. */
  readonly condition: string;
  readonly measure: SpanMeasure;
  readonly operator: '<' | '<=' | '>' | '>=';
  /** A bigint if a number would lose precision. */
  readonly bound: number | bigint;
}

export interface ThresholdRule extends BaseRule, Threshold {
  readonly kind: 'threshold';
  /** A whole number of minutes. */
  readonly windowMs: number;
  readonly forMs: number;
  readonly minCount: number;
  /** Each combination of their values has its own alert. */
  readonly by: readonly AlertGroupKey[];
}

export type AlertRule = TraceRule | ThresholdRule;

export interface RuleSet {
  /** The findings about the file as a whole. */
  readonly warnings?: readonly string[];
  /** The base URL of the web UI, for links. */
  readonly url: string | null;
  readonly rules: readonly AlertRule[];
  /** Equal for files that differ only in comments and formatting. */
  readonly digest: string;
}

export const getRuleAtLevel = (rule: AlertRule, level: number): AlertRule =>
  hasLevel16Rules(level) ? (rule.level16 ?? rule) : rule;

/** Tenant names cannot contain a slash, so keys are unique. */
export const getRuleKey = ({ tenant, alert }: RuleIdentity): string => `${tenant}/${alert}`;

export const listTraceConjuncts = (traces: TraceCondition): readonly TraceCondition[] =>
  traces.kind === 'and' ? traces.operands.flatMap(listTraceConjuncts) : [traces];

const evaluationsPerWindow = 12;
const maxIntervalMinutes = 5;

export const getEvaluationIntervalMs = ({ windowMs }: ThresholdRule): number =>
  minuteMs * Math.min(maxIntervalMinutes, Math.max(1, Math.floor(windowMs / evaluationsPerWindow / minuteMs)));

/** Returns the end of the latest window that is due. Windows are aligned, so a backtest evaluates the same ones. */
export function findWindowEndMs(rule: ThresholdRule, nowMs: number): number {
  const intervalMs = getEvaluationIntervalMs(rule);
  return Math.floor((nowMs - rule.afterMs) / intervalMs) * intervalMs;
}
