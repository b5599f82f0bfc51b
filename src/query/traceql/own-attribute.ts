/** Conditions on one attribute of the span itself, which are most of all. Reading whole spans would take ten times as long. */
import { type AttributeValue, readAttribute } from '../../otlp/read-trace.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { SpanCheck } from '../language/query.ts';
import { isAt } from '../filter/text-check.ts';
import { holdsFor, searchable, valueIn } from './evaluate.ts';
import { readStored, type StoredSpan } from './stored-span.ts';
import { type Expression, fieldsIn } from './syntax.ts';

const keyTag = 0x0a;

/** null: the expression is about anything else. */
export function ownAttributeCheck(expression: Expression): SpanCheck | null {
  const [field, ...others] = fieldsIn(expression);
  if (field?.kind !== 'attribute' || field.level !== 'span' || others.length > 0) return null;
  const { name } = field;
  const key = Buffer.from(name);
  const valueOf: (...span: Parameters<SpanCheck>) => AttributeValue | undefined = (scope, bytes, fields) =>
    attributeIn({ scope, bytes, start: fields.start, end: fields.end }, fields, name, key);
  switch (expression.kind) {
    case 'exists':
    case 'missing': {
      if (expression.of !== field) return null;
      const isWanted = expression.kind === 'exists';
      return (...span) => (searchable(valueOf(...span)) !== undefined) === isWanted;
    }
    case 'compare':
    case 'match': {
      const sides = expression.kind === 'match' ? [expression.of] : [expression.left, expression.right];
      if (!sides.includes(field)) return null;
      return (...span) => holdsFor(expression, searchable(valueOf(...span)));
    }
    default:
      return null;
  }
}

/** The attribute of the span that `fields` has read. If the key occurs twice, the last value counts. */
function attributeIn(
  span: StoredSpan,
  { attributes, ownAttributes }: SpanFields,
  name: string,
  key: Uint8Array,
): AttributeValue | undefined {
  const { bytes } = span;
  for (let at = (ownAttributes ?? 0) - 1; at >= 0; at -= 1) {
    const start = attributes.start[at] as number;
    const length = bytes[start + 1] as number;
    // The key is not where it usually is.
    if (bytes[start] !== keyTag || length >= 0x80) return valueIn(readStored(span).attributes, name);
    if (length === key.length && isAt(key, bytes, start + 2))
      return readAttribute(bytes, start, attributes.end[at] as number);
  }
  return ownAttributes === null || key.length >= 0x80 ? valueIn(readStored(span).attributes, name) : undefined;
}
