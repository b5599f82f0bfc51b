/** Finds the inputs of a rule or a query that redaction removes or changes before spans are stored (docs/redaction.md). */
import { genAiKeys } from '../../../otlp/agents/genai-keys.ts';
import { AttributeNames } from '../../../otlp/attribute-names.ts';
import { listMapNames } from '../../../otlp/map-entries.ts';
import { maskCardNumbers } from '../../../otlp/redaction/card-numbers.ts';
import { contentNames } from '../../../otlp/redaction/genai-names.ts';
import {
  mayRemoveAttribute,
  mayRemoveText,
  mayReplaceSpanName,
  type RedactionRules,
} from '../../../otlp/redaction/redaction-rules.ts';
import { canEqualNonString } from '../../../query/filter/value-predicates.ts';
import { getAttributeKeys, type ValueCondition } from '../../../service/deletion/redacted-values.ts';
import { listComparedKeys, needsPlainValue } from '../../query/hashed-comparisons.ts';
import {
  listMeasuredAttributes,
  listOperandAttributes,
  listQueryLiterals,
  type QueryInputs,
  type Subject,
} from './rule-inputs.ts';

/** How a rule uses an attribute. */
interface AttributeUse {
  readonly key: string;
  /** False if a hash serves as well as the value. */
  readonly needsValue: boolean;
  /** Whether the value is expected to be a string, which `--redact-prompts` removes. */
  readonly isText: boolean;
}

const effects = {
  removed: 'which --redact removes.',
  // hashed-comparisons.ts rejects every other use of a plain value.
  hashed: 'which --redact-hash replaces with a hash, so the calls have no price.',
  entry: 'which redaction covers if it is sent as an entry of a map.',
  prompt: 'whose text --redact-prompts removes from GenAI spans and log records. Use --redact-keep to keep it.',
};

const contentKeys = new AttributeNames(contentNames);
/** `model:` and the other keywords test the attributes of many SDKs, and match if one of them is kept. */
const keywordKeys: ReadonlySet<string> = new Set([
  ...genAiKeys.tool,
  ...genAiKeys.model,
  ...genAiKeys.agent,
  ...genAiKeys.conversation,
]);
const maxListedKeys = 3;
const minCardPatternDigits = 12;
/** Bounds the work for a generated query. */
const maxCheckedConditions = 500;

export function listRedactionWarnings(inputs: QueryInputs, redaction: RedactionRules, subject: Subject): string[] {
  const conditions = listQueryLiterals(inputs.traces)
    .map(({ condition }) => condition)
    .filter((condition) => 'test' in condition || 'text' in condition)
    .slice(0, maxCheckedConditions);
  const tests = conditions.flatMap(listConditionUses);
  // `key!=5` also tests that the key exists, which does not make it text.
  const valueKeys = new Set(tests.filter(({ needsValue }) => needsValue).map(({ key }) => key));
  const uses = [...listReportUses(inputs), ...tests.filter(({ key, needsValue }) => needsValue || !valueKeys.has(key))];
  const [removed, hashed] = [new AttributeNames(redaction.remove), new AttributeNames(redaction.hash)];
  const usesByEffect = Map.groupBy(uses, ({ key, needsValue, isText }): keyof typeof effects | null => {
    const name = Buffer.from(key);
    if (removed.has(name)) return 'removed';
    if (hashed.has(name)) return needsValue ? 'hashed' : null;
    const parts = listMapNames(key).flatMap((map) => [Buffer.from(map), Buffer.from(key.slice(map.length + 1))]);
    if (parts.some((part) => removed.has(part) || (needsValue && hashed.has(part)))) return 'entry';
    const isRemovable = redaction.prompts && ((isText && !keywordKeys.has(key)) || contentKeys.has(name));
    return isRemovable && mayRemoveAttribute(redaction, key) ? 'prompt' : null;
  });
  const warnings = [...usesByEffect].flatMap(([effect, affected]) => {
    const keys = [...new Set(affected.map(({ key }) => key.slice(0, 128)))];
    const list = `${keys.slice(0, maxListedKeys).join(', ')}${keys.length > maxListedKeys ? ' and others' : ''}`;
    return effect === null ? [] : `The ${subject} reads ${list}, ${effects[effect]}`;
  });
  return [...warnings, ...conditions.flatMap((condition) => checkCondition(condition, redaction))];
}

function listConditionUses(condition: ValueCondition): AttributeUse[] {
  if (condition.kind === 'text' || condition.kind === 'status-message') return [];
  const { test } = condition;
  const needsValue = needsPlainValue(condition);
  const isNumeric = test.kind === 'compare' || ('isString' in test && !test.isString && canEqualNonString(test.text));
  const isText = condition.kind === 'attribute' && !isNumeric;
  return listComparedKeys(condition).map((key) => ({ key, needsValue, isText }));
}

function listReportUses({ measures = [], keys = [] }: QueryInputs): AttributeUse[] {
  const priceKeys = [...genAiKeys.model, ...genAiKeys.read, ...genAiKeys.uncached, ...genAiKeys.written];
  const hasCost = measures.some(({ kind }) => kind === 'cost');
  return [
    ...measures.flatMap((measure) =>
      listMeasuredAttributes(measure).map((key) => ({
        key,
        needsValue: measure.kind !== 'distinct',
        isText: measure.kind === 'distinct' && !key.startsWith('service.'),
      })),
    ),
    ...(hasCost ? priceKeys : []).map((key) => ({ key, needsValue: true, isText: false })),
    ...keys.flatMap(listOperandAttributes).map((key) => ({ key, needsValue: false, isText: false })),
  ];
}

/** Checks the effects that do not depend on the name of an attribute. */
function checkCondition(condition: ValueCondition, redaction: RedactionRules): string[] {
  const warnings: string[] = [];
  if (getAttributeKeys(condition) === null && (mayRemoveText(redaction) || redaction.hash.length > 0))
    warnings.push(
      condition.kind === 'status-message'
        ? 'The query tests the status message, which redaction may have removed or hashed.'
        : 'The query searches all text or all attributes, but cannot find what redaction has removed or hashed. Test a specific attribute instead.',
    );
  const name = condition.kind === 'operation' && condition.test.kind !== 'pattern' ? condition.test.text : null;
  if (name !== null && mayReplaceSpanName(redaction, name))
    warnings.push('The query has an operation name that --redact-prompts replaces with "redacted" on GenAI spans.');
  if (redaction.cards && searchesForCard(condition))
    warnings.push('The query searches for a number that --redact-cards may mask as a card number.');
  return warnings;
}

function searchesForCard(condition: ValueCondition): boolean {
  const test = condition.kind === 'text' ? condition : condition.test;
  if ('text' in test) return maskCardNumbers(Buffer.from(test.text)) !== null;
  if (test.kind !== 'pattern') return false;
  const digitRuns = test.pattern.matchAll(/(?:\\d|\[0-9\])\{(?:\d+,)?(\d+),?\}/g);
  return digitRuns.reduce((sum, [, count]) => sum + Number(count), 0) >= minCardPatternDigits;
}
