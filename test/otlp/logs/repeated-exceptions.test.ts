import { expect, test } from 'vitest';
import { encodeEventAttribute, encodeTaggedBytes } from '../../../src/otlp/logs/record-event.ts';
import { mergeRepeatedExceptions } from '../../../src/otlp/logs/repeated-exceptions.ts';
import { eventsTag } from '../../../src/otlp/span-tags.ts';

type Exception = readonly [type: string, message: string, stacktrace?: string];

const encodeEvent = ([type, message, stacktrace = '']: Exception): Uint8Array =>
  Buffer.concat(
    Object.entries({ type, message, stacktrace }).map(([name, text]) =>
      encodeEventAttribute(`exception.${name}`, text),
    ),
  );
const listAbsorbed = (own: Exception, ...records: Exception[]): number[] => [
  ...mergeRepeatedExceptions(encodeTaggedBytes(eventsTag, encodeEvent(own)), records.map(encodeEvent)).absorbed,
];
const formatTraceback = (frameCount: number, summary: string): string =>
  `Traceback (most recent call last):\n${'  File "app.py", line 7, in pay\n    pay()\n'.repeat(frameCount)}${summary}\n`;

test.for<[Exception, Exception]>([
  [
    ['shop.errors.OutOfStock', 'sku 7'],
    ['OutOfStock', 'sku 7'],
  ],
  [
    ['KeyError', "'sku'"],
    ['KeyError', 'sku'],
  ],
  [
    ['FileNotFoundError', '[Errno 2] No such file'],
    ['FileNotFoundError', '2'],
  ],
  [
    ['ValueError', "('sku', 7)"],
    ['ValueError', 'sku'],
  ],
  [
    ['ExceptionGroup', 'tasks (2 sub-exceptions)'],
    ['ExceptionGroup', 'tasks'],
  ],
  [
    ['a.Failed', 'exit 1', formatTraceback(3, 'a.Failed: exit 1')],
    ['Failed', '1', formatTraceback(1, 'a.Failed: exit 1')],
  ],
])('the event %j absorbs one record %j', ([own, record]) => {
  expect(listAbsorbed(own, record, record)).toEqual([0]);
});

test.for<[Exception, Exception]>([
  [
    ['a.Timeout', 'slow'],
    ['b.Timeout', 'slow'],
  ],
  [
    ['KeyError', "'sku'"],
    ['KeyError', 'price'],
  ],
  [
    ['Failed', 'a', formatTraceback(1, 'Failed: a')],
    ['Failed', 'b', formatTraceback(1, 'Failed: b')],
  ],
])('the event %j does not absorb the record %j', ([own, record]) => {
  expect(listAbsorbed(own, record)).toEqual([]);
});

test('an exact repetition is preferred to an earlier, similar one', () => {
  expect(listAbsorbed(['a.Timeout', 'slow'], ['Timeout', 'slow'], ['a.Timeout', 'slow'])).toEqual([1]);
});
