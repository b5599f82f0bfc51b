/** What a rule or a query reads from spans. */
import { durationOperand, type SpanMeasure } from '../../../common/measures.ts';
import type { ReadAccess } from '../../../otlp/services.ts';
import { getRootKey, listKeyAttributes, parseGroupKey } from '../../../query/language/group-key.ts';
import { primaryAddressKeyword } from '../../../query/language/keywords.ts';
import type { TraceCondition } from '../../../query/language/query.ts';
import type { AlertRule } from '../../../service/alerts/alert-rule.ts';
import { listLiterals, type Literal } from './satisfiability.ts';

export interface QueryInputs {
  readonly traces: TraceCondition;
  readonly measures?: readonly SpanMeasure[];
  /** The grouping keys or columns. */
  readonly keys?: readonly string[];
}

/**
 * Resolves with the reasons why the settings of the cluster make a client's query ineffective. Rejects with
 * `bad-request` if the query needs the plain value of a hashed attribute.
 */
export type QueryChecker = (inputs: QueryInputs, access: ReadAccess) => Promise<readonly string[]>;

/** What a warning calls the owner of the inputs. */
export type Subject = 'rule' | 'query';

export const getRuleInputs = (rule: AlertRule): QueryInputs =>
  rule.kind === 'trace' ? { traces: rule.traces } : { traces: rule.traces, measures: [rule.measure], keys: rule.by };

/** Lists the tests in all groups. Those in `!{...}` count as positive, because the rule searches for their spans too. */
export function listQueryLiterals(traces: TraceCondition): Literal[] {
  if ('operands' in traces) return traces.operands.flatMap(listQueryLiterals);
  return 'spans' in traces ? listLiterals(traces.spans) : [];
}

/** Returns the attributes that can give a measure's operand or a `by` key its value. */
export function listOperandAttributes(operand: string): string[] {
  const parsedKey = parseGroupKey(operand);
  const key = getRootKey(parsedKey) ?? parsedKey;
  if (!('field' in key)) return listKeyAttributes(key).filter((name) => name !== primaryAddressKeyword);
  return key.field === 'service' ? ['service.name'] : key.field === 'version' ? ['service.version'] : [];
}

export const listMeasuredAttributes = (measure: SpanMeasure): string[] =>
  'operand' in measure && measure.operand !== durationOperand ? listOperandAttributes(measure.operand) : [];
