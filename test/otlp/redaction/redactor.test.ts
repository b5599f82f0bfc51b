/** Redaction compared with a naive rewrite of decoded exports, and cases that random exports do not reach. */
import { createHmac } from 'node:crypto';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { maskCardNumbers } from '../../../src/otlp/redaction/card-numbers.ts';
import { type ExportWithSpans, type RedactionRules, Redactor } from '../../../src/otlp/redaction/redactor.ts';
import { isDeep } from '../../support/depth.ts';
import { bytesField, messageField } from '../../support/protobuf-writer.ts';
import { exportOf, spanFields, walk } from '../bytes.ts';
import { encodeReference, exportArbitrary, referenceObject } from '../reference.ts';

const hashKey = Buffer.from('a key that all nodes share');
const everything: RedactionRules = {
  ...{ remove: ['password', 'user.*'], hash: ['tenant', 'card.*'], hashKey },
  ...{ cards: true, prompts: false },
};

function redact(request: Uint8Array, rules = everything): ExportWithSpans & Pick<Redactor, 'counts'> {
  const redactor = new Redactor(rules);
  const job = redactor.redact({ request, walked: walk(request) });
  for (;;) {
    const step = job.next();
    if (step.done === true) return { ...step.value, counts: redactor.counts };
  }
}

type Json = Record<string, unknown>;

/** Resource, scope and span of each span, decoded. */
function decoded({ request, walked }: ExportWithSpans): Json[] {
  const { scopes, spans, spanCount } = walked;
  return Array.from({ length: spanCount }, (_, row) => {
    const scope = scopes[spans.scope[row] ?? -1];
    const [traceIdAt = 0, spanIdAt = 0] = [spans.traceIdOffset[row], spans.spanIdOffset[row]];
    return {
      resource: referenceObject('ResourceSpans', scope?.resourceBytes ?? request),
      scope: referenceObject('ScopeSpans', scope?.scopeBytes ?? request),
      span: referenceObject('Span', request.subarray(spans.start[row], spans.end[row])),
      traceId: Buffer.from(request.subarray(traceIdAt, traceIdAt + 16)).toString('base64'),
      spanId: Buffer.from(request.subarray(spanIdAt, spanIdAt + 8)).toString('base64'),
    };
  });
}

/** Looks at every part of the text. */
function naiveMask(text: string): string {
  for (let from = 0; from < text.length; from += 1)
    for (let to = from + 13; to <= Math.min(text.length, from + 30); to += 1) {
      const part = text.slice(from, to);
      const digits = part.replaceAll(/[ -]/g, '');
      if (!/^[2-9]\d{2,}([ -]\d{3,})*$/.test(part) || digits.length < 13 || digits.length > 19) continue;
      if (/\d/.test(`${text[from - 1]}${text[to]}`)) continue;
      const sum = [...digits].toReversed().reduce((total, digit, at) => {
        const twice = String((1 + (at % 2)) * Number(digit));
        return total + [...twice].reduce((inner, each) => inner + Number(each), 0);
      }, 0);
      if (sum % 10 !== 0) continue;
      const word = `${/[\da-z]*$/i.exec(text.slice(0, from))?.[0]}${part}${/^[\da-z]*/i.exec(text.slice(to))?.[0]}`;
      if (word.length >= 32 && /^[\da-f -]+$/i.test(word)) continue;
      return text.slice(0, from) + part.replaceAll(/\d/g, '*') + naiveMask(text.slice(to));
    }
  return text;
}

const matches = (names: readonly string[], paths: readonly string[]): boolean =>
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

function naive(value: unknown, name = '', path = ''): unknown {
  if (typeof value === 'string') {
    if (['traceId', 'spanId', 'parentSpanId', 'intValue'].includes(name) || name.endsWith('UnixNano')) return value;
    if (name !== 'bytesValue') return naiveMask(value);
    return Buffer.from(naiveMask(Buffer.from(value, 'base64').toString('latin1')), 'latin1').toString('base64');
  }
  if (Array.isArray(value)) {
    return value.flatMap((element: unknown) => {
      if (typeof element !== 'object' || element === null || name !== 'attributes') return [naive(element, name, path)];
      const { key = '', value: content } = element as { key?: string; value?: Json };
      const inner = path === '' ? key : `${path}.${key}`;
      if (matches(everything.remove, [key, inner])) return [];
      const named = key === '' ? {} : { key: naiveMask(key) };
      if (matches(everything.hash, [key, inner])) return [{ ...named, value: naiveHash(content ?? {}) }];
      return [{ ...named, ...(content && { value: naive(content, 'value', inner) }) }];
    });
  }
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, inner]) => [key, naive(inner, name === 'kvlistValue' ? 'attributes' : key, path)]),
  );
}

/** Lists that became empty are absent in protobuf. */
const withoutEmpty = (spans: readonly unknown[]): unknown =>
  JSON.parse(
    JSON.stringify({ spans }, (_, inner: unknown) => (Array.isArray(inner) && inner.length === 0 ? undefined : inner)),
  );

const names = ['password', 'user.email', 'user', 'email', 'users', 'tenant', 'card.holder', 'card', 'db.system', ''];
const texts = ['4111 1111 1111 1111', 'paid with 5500-0000-0000-0004 12/28', '378282246310005', '4111111111111112'];

/** Random exports in which names and texts that matter are frequent. */
const exports = fc.tuple(exportArbitrary, fc.infiniteStream(fc.nat(40))).map(([traces, numbers]) => {
  const change = (value: unknown, name = ''): unknown => {
    if (typeof value === 'string' && !/Id$|UnixNano$|intValue/.test(name)) {
      const number = Number(numbers.next().value);
      if (name === 'key') return names[number] ?? value;
      return number < texts.length ? `${value}${texts[number]}` : value;
    }
    if (Array.isArray(value)) return value.map((element) => change(element, name));
    if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return value;
    return Object.fromEntries(Object.entries(value).map(([key, inner]) => [key, change(inner, key)]));
  };
  return encodeReference('TracesData', change(traces) as object);
});

test('the same as a naive rewrite of the decoded export', () => {
  fc.assert(
    fc.property(exports, (request) => {
      const original = decoded({ request, walked: walk(request) });
      const expected = original.map(({ traceId, spanId, ...parts }) => ({
        ...(naive(parts) as Json),
        traceId,
        spanId,
      }));
      expect(withoutEmpty(decoded(redact(request)))).toEqual(withoutEmpty(expected));
    }),
    { numRuns: isDeep ? 5_000 : 300 },
  );
});

describe('a card number', () => {
  test.each([
    ['4111111111111111', '****************'],
    ['pan=4111111111111111;cvc=123', 'pan=****************;cvc=123'],
    ['3782 822463 10005', '**** ****** *****'],
    ['from 12 4111-1111-1111-1111 12/28', 'from 12 ****-****-****-**** 12/28'],
    ['two: 4111111111111111 5500000000000004', 'two: **************** ****************'],
    ['{"card":"6759649826438453"}', '{"card":"****************"}'],
    ['für 4222222222222', 'für *************'],
    ['card4111111111111111', 'card****************'],
  ])('in %j', (text, masked) => {
    expect(Buffer.from(maskCardNumbers(Buffer.from(text))?.text ?? '').toString()).toBe(masked);
  });

  test.each([
    ['with a wrong check digit', '4111111111111112'],
    ['that is a time in ms', '1797908928410'],
    ['that is too short', '411111111111'],
    ['in a longer number', '41111111111111110000'],
    ['in a date', '2026-12-22 09-30-12 123'],
    ['in a trace id', '4bf92f3577b34da6a4111111111111111'],
  ])('is none %s', (_what, text) => expect(maskCardNumbers(Buffer.from(text))).toBeNull());
});

test('an export without anything sensitive is not copied', () => {
  const request = exportOf(spanFields(bytesField(5, 'GET /'), bytesField(9, messageField(1, [bytesField(1, 'x')]))));
  expect(redact(request).request).toBe(request);
});

test('a card number in a field that OTLP does not define goes with the field', () => {
  const known = [bytesField(5, 'pay'), bytesField(99, 'something new')];
  const { request, walked } = redact(exportOf(spanFields(...known, bytesField(100, 'card 4111111111111111'))));
  expect(Buffer.from(request.subarray(walked.spans.start[0], walked.spans.end[0]))).toEqual(spanFields(...known));
});

test('what is redacted is counted', () => {
  const attribute = (key: string, text: string): Uint8Array =>
    messageField(9, [bytesField(1, key), messageField(2, [bytesField(1, text)])]);
  const span = spanFields(
    attribute('user.id', '7'),
    attribute('user.email', 'a@b.example'),
    attribute('tenant', 'acme'),
    attribute('note', '4111111111111111 and 4111111111111111'),
  );
  expect(redact(exportOf(span, span)).counts).toEqual({ removed: 4, hashed: 2, cards: 4 });
});

test('large exports are redacted in many steps, however few spans or resources they have', () => {
  const stepsOf = (request: Uint8Array): number =>
    [...new Redactor(everything).redact({ request, walked: walk(request) })].length;
  const large = bytesField(5, 'x'.repeat(100_000));
  expect(stepsOf(exportOf(...Array.from({ length: 10 }, () => spanFields(large))))).toBe(10);
  const scope = messageField(2, [bytesField(3, 'x'.repeat(100_000)), bytesField(2, spanFields())]);
  expect(
    stepsOf(
      messageField(
        1,
        Array.from({ length: 10 }, () => scope),
      ),
    ),
  ).toBe(10);
});

test('the names of maps count, however long those inside of them are', () => {
  const inMap = (name: string, value: Buffer): Buffer =>
    messageField(1, [bytesField(1, name), messageField(2, [messageField(6, [value])])]);
  const leaf = messageField(1, [bytesField(1, 'z'), messageField(2, [bytesField(1, 'secret')])]);
  const span = (name: string): Uint8Array =>
    spanFields(
      messageField(9, [bytesField(1, name), messageField(2, [messageField(6, [inMap('y'.repeat(900), leaf)])])]),
    );
  expect(redact(exportOf(span('user'))).counts.removed).toBe(1);
  expect(redact(exportOf(span('users'))).counts.removed).toBe(0);
});
