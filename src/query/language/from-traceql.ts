/** Translates TraceQL into the native query language, to suggest a query to users who come from Tempo. */
import { formatQuery } from './format-query.ts';
import {
  type SpanCondition,
  type StringTest,
  type TraceCondition,
  type ValueTest,
  matchName,
  matchAttribute,
  negateIf,
  combineOperands,
} from './query.ts';
import { spanKinds, statuses } from './keywords.ts';
import { parseTraceql } from '../traceql/parse.ts';
import {
  type FieldComparison,
  asFieldComparison,
  type Expression,
  type TraceqlField,
  type Stage,
  isField,
} from '../traceql/ast.ts';
import { TraceqlError } from '../traceql/lexer.ts';
import { hasAttribute } from './record-condition.ts';
import { anchorPattern } from './wildcards.ts';

/** Returns undefined if the string is not TraceQL, and null if it is but has no native equivalent. */
export function translateFromTraceql(text: string): string | null | undefined {
  if (!/^\s*[({]/.test(text)) return undefined;
  try {
    const { spans, metric } = parseTraceql(text);
    const traces = metric === null ? translateStage(spans) : null;
    return traces && formatQuery({ traces, lastMs: null });
  } catch (error) {
    if (error instanceof TraceqlError) return undefined;
    throw error;
  }
}

function translateStage(stage: Stage): TraceCondition | null {
  switch (stage.kind) {
    case 'filter':
      return translateFilter(stage.expression);
    case 'both':
    case 'either': {
      const [left, right] = [translateStage(stage.left), translateStage(stage.right)];
      return left && right && { kind: stage.kind === 'both' ? 'and' : 'or', operands: [left, right] };
    }
    case 'pipeline': {
      // `select` affects only the fields of the response.
      const [firstStage, ...others] = stage.stages.filter(({ kind }) => kind !== 'select');
      return firstStage !== undefined && others.length === 0 ? translateStage(firstStage) : null;
    }
    default:
      return null;
  }
}

/** Conditions on the whole trace become separate operands next to the group of span conditions. */
function translateFilter(filter: Expression): TraceCondition | null {
  const conjuncts = flattenAnd(filter);
  const traceLevelConditions = conjuncts.map(translateTraceField);
  const spanConditions = conjuncts.filter((_, index) => traceLevelConditions[index] === null).map(translateExpression);
  if (!spanConditions.every((condition) => condition !== null)) return null;
  const traceConditions = traceLevelConditions.filter((condition) => condition !== null);
  if (spanConditions.length > 0)
    traceConditions.unshift({ kind: 'some', spans: combineOperands('and', spanConditions) });
  return combineOperands('and', traceConditions);
}

const flattenAnd = (expression: Expression): Expression[] =>
  expression.kind === 'and' ? [...flattenAnd(expression.left), ...flattenAnd(expression.right)] : [expression];

function translateTraceField(expression: Expression): TraceCondition | null {
  const comparison = asFieldComparison(expression);
  if (comparison?.field.kind !== 'intrinsic') return null;
  const { field, operator, value } = comparison;
  if (field.name === 'traceDuration' && operator !== '!=' && typeof value === 'bigint')
    return { kind: 'duration', operator, ns: value };
  const kind = { rootServiceName: 'service', rootName: 'operation' }[field.name as string] as 'service' | undefined;
  if (kind === undefined || (operator !== '=' && operator !== '!=')) return null;
  const nameCondition = negateIf(operator === '!=', matchName(kind, String(value)));
  return { kind: 'some', spans: { kind: 'and', operands: [{ kind: 'root' }, nameCondition] } };
}

function translateExpression(expression: Expression): SpanCondition | null {
  switch (expression.kind) {
    case 'constant':
      return { kind: expression.value === true ? 'and' : 'or', operands: [] };
    case 'and':
    case 'or': {
      const [left, right] = [translateExpression(expression.left), translateExpression(expression.right)];
      return left && right && { kind: expression.kind, operands: [left, right] };
    }
    case 'not': {
      const operand = translateExpression(expression.operand);
      return operand && { kind: 'not', operands: operand };
    }
    case 'attribute':
      return translateFieldTest(expression, { kind: 'equals', text: 'true', isString: false }, false);
    case 'exists':
    case 'missing':
      return expression.operand.kind === 'attribute'
        ? negateIf(expression.kind === 'missing', hasAttribute(expression.operand.name))
        : null;
    case 'match': {
      const { operand, pattern, isNegated } = expression;
      if (!isField(operand)) return null;
      if (pattern.literals === null)
        return translateFieldTest(operand, { kind: 'pattern', pattern: anchorPattern(pattern.source) }, isNegated);
      const tests = [...pattern.literals].map((text) => translateFieldTest(operand, equalsString(text), false));
      if (!tests.every((test) => test !== null)) return null;
      const anyValue = combineOperands('or', tests);
      return isNegated && operand.kind === 'attribute' && !isServiceName(operand)
        ? matchOtherValue(operand.name, anyValue)
        : negateIf(isNegated, anyValue);
    }
    default: {
      const comparison = asFieldComparison(expression);
      return comparison && translateComparison(comparison);
    }
  }
}

function translateComparison({ field, operator, value }: FieldComparison): SpanCondition | null {
  const isEquality = operator === '=' || operator === '!=';
  const isNegated = operator === '!=';
  if (field.kind === 'intrinsic') {
    if (field.name === 'duration' && typeof value === 'bigint' && value >= 0n)
      return negateIf(isNegated, { kind: 'duration', operator: isNegated ? '=' : operator, ns: value });
    if (field.name === 'nestedSetParent' && ((operator === '<' && value === 0n) || (operator === '=' && value === -1n)))
      return { kind: 'root' };
    if (!isEquality) return null;
    const text = String(value);
    if (field.name === 'kind')
      return negateIf(isNegated, { kind: 'span-kind', value: spanKinds.indexOf(text as 'server') });
    if (field.name === 'status') return negateIf(isNegated, { kind: 'status', value: statuses.indexOf(text as 'ok') });
    if (/^span:(?:id|parentID)$/.test(field.name) && /^[\da-f]{16}$/.test(text)) {
      const column = field.name === 'span:id' ? 'span_id' : 'parent_span_id';
      return negateIf(isNegated, { kind: 'span-id', field: column, id: text });
    }
    if (field.name === 'trace:id') return negateIf(isNegated, { kind: 'trace-id', id: text });
  }
  if (isEquality)
    return translateFieldTest(
      field,
      typeof value === 'string' ? equalsString(value) : { kind: 'equals', text: String(value), isString: false },
      isNegated,
    );
  return field.kind === 'attribute' && (typeof value === 'bigint' || typeof value === 'number')
    ? matchAttribute(field.name, {
        kind: 'compare',
        operator,
        value: Number.isSafeInteger(Number(value)) ? Number(value) : value,
      })
    : null;
}

const equalsString = (text: string): ValueTest => ({ kind: 'equals', text, isString: true });
/** Requires that the attribute exists and fails `condition`. In TraceQL, `!=` is false for a missing attribute. */
const matchOtherValue = (key: string, condition: SpanCondition): SpanCondition => ({
  kind: 'and',
  operands: [hasAttribute(key), { kind: 'not', operands: condition }],
});
const isServiceName = (field: TraceqlField): boolean =>
  field.kind === 'attribute' && field.name === 'service.name' && (field.level === 'resource' || field.level === '');

function translateFieldTest(field: TraceqlField, test: ValueTest, isNegated: boolean): SpanCondition | null {
  const fieldKeyword = isServiceName(field)
    ? 'service'
    : field.kind === 'intrinsic' && field.name === 'name'
      ? 'operation'
      : field.kind === 'intrinsic' && field.name === 'statusMessage'
        ? 'status-message'
        : null;
  if (fieldKeyword !== null && test.kind !== 'exists' && test.kind !== 'compare')
    return negateIf(isNegated, { kind: fieldKeyword, test: test as StringTest });
  if (field.kind !== 'attribute') return null;
  const condition = matchAttribute(field.name, test);
  return isNegated ? matchOtherValue(field.name, condition) : condition;
}
