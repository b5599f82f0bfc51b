/** Compares redaction with a reference implementation on decoded exports, and covers cases that random exports miss. */
import { createHmac } from 'node:crypto';
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { isRecordScope, recordScopeMarker } from '../../../src/otlp/logs/stored-record.ts';
import { maskCardNumbers } from '../../../src/otlp/redaction/card-numbers.ts';
import { type ExportWithSpans, type RedactionRules, Redactor } from '../../../src/otlp/redaction/redactor.ts';
import { isDeep } from '../../support/depth.ts';
import { bytesField, messageField } from '../../support/protobuf-writer.ts';
import { encodeSpansAsExport, encodeSpanFields, walkTestExport } from '../bytes.ts';
import { encodeReference, exportArbitrary, decodeReference } from '../reference.ts';

const hashKey = Buffer.from('a key that all nodes share');
const allRules: RedactionRules = {
  ...{ remove: ['password', 'user.*'], hash: ['tenant', 'card.*'], hashKey },
  ...{ cards: true, prompts: false },
};

function redact(request: Uint8Array, rules = allRules): ExportWithSpans & Pick<Redactor, 'counts'> {
  const redactor = new Redactor(rules);
  const job = redactor.redact({ request, walked: walkTestExport(request) });
  for (;;) {
    const step = job.next();
    if (step.done === true) return { ...step.value, counts: redactor.counts };
  }
}

type Json = Record<string, unknown>;

/** Decodes each span with its resource and scope. */
function decodeSpans({ request, walked }: ExportWithSpans): Json[] {
  const { scopes, spans, spanCount } = walked;
  return Array.from({ length: spanCount }, (_, row) => {
    const scope = scopes[spans.scope[row] ?? -1];
    const [traceIdOffset = 0, spanIdOffset = 0] = [spans.traceIdOffset[row], spans.spanIdOffset[row]];
    return {
      resource: decodeReference('ResourceSpans', scope?.resourceBytes ?? request),
      scope: decodeReference('ScopeSpans', scope?.scopeBytes ?? request),
      span: decodeReference('Span', request.subarray(spans.start[row], spans.end[row])),
      traceId: Buffer.from(request.subarray(traceIdOffset, traceIdOffset + 16)).toString('base64'),
      spanId: Buffer.from(request.subarray(spanIdOffset, spanIdOffset + 8)).toString('base64'),
    };
  });
}

/** Masks card numbers by applying the Luhn check to every substring. */
function naiveMask(text: string): string {
  let masked = text;
  for (let from = 0; from < text.length; from += 1)
    for (let to = from + 13; to <= Math.min(text.length, from + 30); to += 1) {
      const part = text.slice(from, to);
      const digits = part.replaceAll(/[ -]/g, '');
      if (!/^[2-9]\d{2,}([ -]\d{3,})*$/.test(part) || digits.length < 13 || digits.length > 19) continue;
      if (/\d/.test(`${text[from - 1]}${text[to]}`)) continue;
      const sum = [...digits].toReversed().reduce((total, digit, position) => {
        const weighted = String((1 + (position % 2)) * Number(digit));
        return total + [...weighted].reduce((inner, character) => inner + Number(character), 0);
      }, 0);
      if (sum % 10 !== 0) continue;
      const word = `${/[\da-z]*$/i.exec(text.slice(0, from))?.[0]}${part}${/^[\da-z]*/i.exec(text.slice(to))?.[0]}`;
      if (word.length >= 32 && /^[\da-f -]+$/i.test(word)) continue;
      masked = masked.slice(0, from) + part.replaceAll(/\d/g, '*') + masked.slice(to);
      break;
    }
  return masked;
}

const matchesAny = (names: readonly string[], paths: readonly string[]): boolean =>
  names.some((name) => paths.some((path) => (name.endsWith('*') ? path.startsWith(name.slice(0, -1)) : path === name)));

function naiveHash(value: Json): Json {
  const [kind = '', content] = Object.entries(value)[0] ?? [];
  if (kind === '') return {};
  if (kind === 'arrayValue') {
    const { values } = content as { values?: Json[] };
    return { arrayValue: values === undefined ? {} : { values: values.map(naiveHash) } };
  }
  const text =
    kind === 'bytesValue'
      ? Buffer.from(content as string, 'base64')
      : kind === 'kvlistValue'
        ? Buffer.from(encodeReference('KeyValueList', content as object))
        : Buffer.from(String(content));
  return { stringValue: createHmac('sha256', hashKey).update(text).digest('hex').slice(0, 16) };
}

function naiveRedact(value: unknown, name = '', path = ''): unknown {
  if (typeof value === 'string') {
    if (['traceId', 'spanId', 'parentSpanId', 'intValue'].includes(name) || name.endsWith('UnixNano')) return value;
    if (name !== 'bytesValue') return naiveMask(value);
    return Buffer.from(naiveMask(Buffer.from(value, 'base64').toString('latin1')), 'latin1').toString('base64');
  }
  if (Array.isArray(value)) {
    return value.flatMap((element: unknown) => {
      if (typeof element !== 'object' || element === null || name !== 'attributes')
        return [naiveRedact(element, name, path)];
      const { key = '', value: content } = element as { key?: string; value?: Json };
      const inner = path === '' ? key : `${path}.${key}`;
      if (matchesAny(allRules.remove, [key, inner])) return [];
      const keyField = key === '' ? {} : { key: naiveMask(key) };
      if (matchesAny(allRules.hash, [key, inner])) return [{ ...keyField, value: naiveHash(content ?? {}) }];
      return [{ ...keyField, ...(content && { value: naiveRedact(content, 'value', inner) }) }];
    });
  }
  if (typeof value !== 'object' || value === null) return value;
  const { intValue, doubleValue } = value as { intValue?: string; doubleValue?: number };
  const maskedNumber = naiveMask(intValue ?? (Number.isSafeInteger(doubleValue) ? String(doubleValue) : ''));
  if (maskedNumber.startsWith('*')) return { stringValue: maskedNumber };
  return Object.fromEntries(
    Object.entries(value).map(([key, inner]) => [
      key,
      naiveRedact(inner, name === 'kvlistValue' ? 'attributes' : key, path),
    ]),
  );
}

/** Drops empty arrays, which protobuf does not distinguish from absent ones. */
const dropEmptyArrays = (spans: readonly unknown[]): unknown =>
  JSON.parse(
    JSON.stringify({ spans }, (_, inner: unknown) => (Array.isArray(inner) && inner.length === 0 ? undefined : inner)),
  );

const names = ['password', 'user.email', 'user', 'email', 'users', 'tenant', 'card.holder', 'card', 'db.system', ''];
const texts = ['4111 1111 1111 1111', 'paid with 5500-0000-0000-0004 12/28', '378282246310005', '4111111111111112'];

/** Random exports in which sensitive keys and card numbers are frequent. */
const exports = fc.tuple(exportArbitrary, fc.iterator(fc.nat(40), { minLength: Infinity })).map(([traces, numbers]) => {
  const injectSensitiveData = (value: unknown, name = ''): unknown => {
    if (typeof value === 'string' && !/Id$|UnixNano$|intValue/.test(name)) {
      const number = Number(numbers.next().value);
      if (name === 'key') return names[number] ?? value;
      return number < texts.length ? `${value}${texts[number]}` : value;
    }
    if (Array.isArray(value)) return value.map((element) => injectSensitiveData(element, name));
    if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return value;
    return Object.fromEntries(Object.entries(value).map(([key, inner]) => [key, injectSensitiveData(inner, key)]));
  };
  return encodeReference('TracesData', injectSensitiveData(traces) as object);
});

test('matches the reference implementation on random exports', async () => {
  await fc.assert(
    fc.property(exports, (request) => {
      const original = decodeSpans({ request, walked: walkTestExport(request) });
      const expected = original.map(({ traceId, spanId, ...parts }) => ({
        ...(naiveRedact(parts) as Json),
        traceId,
        spanId,
      }));
      expect(dropEmptyArrays(decodeSpans(redact(request)))).toEqual(dropEmptyArrays(expected));
    }),
    { numRuns: isDeep ? 5_000 : 300 },
  );
});

describe('card numbers', () => {
  test.each([
    ['4111111111111111', '****************'],
    ['pan=4111111111111111;cvc=123', 'pan=****************;cvc=123'],
    ['3782 822463 10005', '**** ****** *****'],
    ['from 12 4111-1111-1111-1111 12/28', 'from 12 ****-****-****-**** 12/28'],
    ['two: 4111111111111111 5500000000000004', 'two: **************** ****************'],
    ['{"card":"6759649826438453"}', '{"card":"****************"}'],
    ['für 4222222222222', 'für *************'],
    ['card4111111111111111', 'card****************'],
    // The phone number and the first group also pass the Luhn check.
    ['2125550107 4012 8888 8888 1881', '********** **** **** **** ****'],
  ])('masks the number in %j', (text, masked) => {
    expect(Buffer.from(maskCardNumbers(Buffer.from(text))?.text ?? '').toString()).toBe(masked);
  });

  test.each([
    ['with a wrong check digit', '4111111111111112'],
    ['that is a timestamp in milliseconds', '1797908928410'],
    ['that is too short', '411111111111'],
    ['in a longer number', '41111111111111110000'],
    ['in a date', '2026-12-22 09-30-12 123'],
    ['in a trace ID', '4bf92f3577b34da6a4111111111111111'],
  ])('does not mask a number %s', (_label, text) => expect(maskCardNumbers(Buffer.from(text))).toBeNull());
});

test('does not copy an export without sensitive data', () => {
  const request = encodeSpansAsExport(
    encodeSpanFields(bytesField(5, 'GET /'), bytesField(9, messageField(1, [bytesField(1, 'x')]))),
  );
  expect(redact(request).request).toBe(request);
});

test('drops an unknown field that contains a card number', () => {
  const keptFields = [bytesField(5, 'pay'), bytesField(99, 'something new')];
  const { request, walked } = redact(
    encodeSpansAsExport(encodeSpanFields(...keptFields, bytesField(100, 'card 4111111111111111'))),
  );
  expect(Buffer.from(request.subarray(walked.spans.start[0], walked.spans.end[0]))).toEqual(
    encodeSpanFields(...keptFields),
  );
});

test.each([
  [{ intValue: '4111111111111111' }, { stringValue: '*'.repeat(16) }],
  [{ intValue: '4222222222222' }, { stringValue: '*'.repeat(13) }],
  [{ intValue: '6205500000000000004' }, { stringValue: '*'.repeat(19) }],
  [{ doubleValue: 378_282_246_310_005 }, { stringValue: '*'.repeat(15) }],
  [{ intValue: '4111111111111112' }, null],
  [{ intValue: '1797908928410' }, null],
  [{ intValue: '-4111111111111111' }, null],
  [{ doubleValue: 378_282_246_310_005.5 }, null],
])('stores the number %j as %j, or unchanged, in attributes, events, arrays and maps', (number, masked) => {
  const createFields = (value: object): object => ({
    attributes: [
      { key: 'a', value },
      { key: 'b', value: { arrayValue: { values: [value] } } },
    ],
    events: [{ attributes: [{ key: 'c', value: { kvlistValue: { values: [{ key: 'd', value }] } } }] }],
  });
  const request = encodeSpansAsExport(encodeSpanFields(encodeReference('Span', createFields(number))));
  const spans = decodeSpans(redact(request, { ...allRules, remove: [], hash: [] }));
  expect(spans).toMatchObject([{ span: createFields(masked ?? number) }]);
});

test('counts removed, hashed and masked values', () => {
  const attribute = (key: string, text: string): Uint8Array =>
    messageField(9, [bytesField(1, key), messageField(2, [bytesField(1, text)])]);
  const span = encodeSpanFields(
    attribute('user.id', '7'),
    attribute('user.email', 'a@b.example'),
    attribute('tenant', 'acme'),
    attribute('note', '4111111111111111 and 4111111111111111'),
  );
  expect(redact(encodeSpansAsExport(span, span)).counts).toEqual({ removed: 4, hashed: 2, cards: 4 });
});

test('redacts large exports in many steps, even with few spans or resources', () => {
  const countSteps = (request: Uint8Array): number =>
    [...new Redactor(allRules).redact({ request, walked: walkTestExport(request) })].length;
  const large = bytesField(5, 'x'.repeat(100_000));
  expect(countSteps(encodeSpansAsExport(...Array.from({ length: 10 }, () => encodeSpanFields(large))))).toBe(10);
  const scope = messageField(2, [bytesField(3, 'x'.repeat(100_000)), bytesField(2, encodeSpanFields())]);
  expect(
    countSteps(
      messageField(
        1,
        Array.from({ length: 10 }, () => scope),
      ),
    ),
  ).toBe(10);
});

test('matches the key of a map even if the keys inside it are very long', () => {
  const mapEntry = (name: string, value: Buffer): Buffer =>
    messageField(1, [bytesField(1, name), messageField(2, [messageField(6, [value])])]);
  const leaf = messageField(1, [bytesField(1, 'z'), messageField(2, [bytesField(1, 'secret')])]);
  const span = (name: string): Uint8Array =>
    encodeSpanFields(
      messageField(9, [bytesField(1, name), messageField(2, [messageField(6, [mapEntry('y'.repeat(900), leaf)])])]),
    );
  expect(redact(encodeSpansAsExport(span('user'))).counts.removed).toBe(1);
  expect(redact(encodeSpansAsExport(span('users'))).counts.removed).toBe(0);
});

test('does not turn spans into log records by dropping a field before the record marker', () => {
  const scope = [bytesField(99, '4111111111111111'), Buffer.concat([recordScopeMarker, recordScopeMarker])];
  const { walked } = redact(messageField(1, [messageField(2, [...scope, bytesField(2, encodeSpanFields())])]));
  expect(walked.scopes.map(isRecordScope)).toEqual([false]);
});
