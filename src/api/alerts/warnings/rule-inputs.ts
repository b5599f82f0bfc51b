/** What a rule reads from spans. */
import { durationOperand } from '../../../common/measures.ts';
import { getRootKey, listKeyAttributes, parseGroupKey } from '../../../query/language/group-key.ts';
import type { TraceCondition } from '../../../query/language/query.ts';
import type { AlertRule } from '../../../service/alerts/alert-rule.ts';
import { listLiterals, type Literal } from './satisfiability.ts';

/** Lists the tests in all groups. Those in `!{...}` count as positive, because the rule searches for their spans too. */
export function listQueryLiterals(traces: TraceCondition): Literal[] {
  if ('operands' in traces) return traces.operands.flatMap(listQueryLiterals);
  return 'spans' in traces ? listLiterals(traces.spans) : [];
}

/** Returns the attributes that can give a measure's operand or a `by` key its value. */
export function listOperandAttributes(operand: string): string[] {
  const parsedKey = parseGroupKey(operand);
  const key = getRootKey(parsedKey) ?? parsedKey;
  if (!('field' in key)) return listKeyAttributes(key);
  return key.field === 'service' ? ['service.name'] : key.field === 'version' ? ['service.version'] : [];
}

export function listMeasuredAttributes(rule: AlertRule): string[] {
  if (rule.kind === 'trace' || !('operand' in rule.measure) || rule.measure.operand === durationOperand) return [];
  return listOperandAttributes(rule.measure.operand);
}
