/** The span tree that `quorate trace get` prints. */
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { formatLocalTime } from '../../../../src/cli/output/local-time.ts';
import { renderTrace } from '../../../../src/cli/commands/trace/trace-tree.ts';
import { formatDuration } from '../../../../src/common/format.ts';
import { decodeJsonExport } from '../../../../src/otlp/json/json-decode.ts';
import { deepTest } from '../../../support/depth.ts';

interface SpanSpec {
  readonly service?: string;
  readonly id: string;
  readonly parent?: string;
  readonly name: string;
  /** Relative to the start of the trace. */
  readonly startUs: number;
  readonly endUs: number;
  readonly overrides?: object;
}
const traceStartNs = 1_767_225_600_000_000_000n; // 2026-01-01T00:00:00Z
const toNanos = (micros: number): string => String(traceStartNs + BigInt(micros) * 1_000n);

/** Returns OTLP JSON with a separate resource for each span. */
function createTraceJson(...spans: readonly SpanSpec[]): string {
  return JSON.stringify({
    resourceSpans: spans.map(({ service = 'shop', id, parent = '', name, startUs, endUs, overrides }) => ({
      resource: { attributes: [{ key: 'service.name', value: { stringValue: service } }] },
      scopeSpans: [
        {
          spans: [
            {
              traceId: '4bf92f3577b34da6a3ce929d0e0e4736',
              spanId: id,
              parentSpanId: parent,
              name,
              startTimeUnixNano: toNanos(startUs),
              endTimeUnixNano: toNanos(endUs),
              ...overrides,
            },
          ],
        },
      ],
    })),
  });
}
const render = (json: string, options = { width: 80, color: false }): string =>
  renderTrace(decodeJsonExport(Buffer.from(json)).request, options);
const getSpanLines = (text: string): string[] => text.split('\n').slice(3);
const declined = {
  status: { code: 2 },
  events: [
    { name: 'retry' },
    { name: 'exception', attributes: [{ key: 'exception.message', value: { stringValue: 'card declined' } }] },
  ],
};
const checkoutTrace = createTraceJson(
  { service: 'web', id: 'a1', name: 'GET /checkout', startUs: 0, endUs: 100_000 },
  { service: 'payment', id: 'c1', parent: 'b1', name: 'charge', startUs: 40_000, endUs: 80_000, overrides: declined },
  {
    service: 'checkout',
    id: 'b1',
    parent: 'a1',
    name: 'place order',
    startUs: 10_000,
    endUs: 95_000,
    overrides: { links: [{}] },
  },
  { service: 'stock', id: 'c2', parent: 'b1', name: 'reserve', startUs: 12_000, endUs: 12_000 },
);

describe('rendering a trace as a tree', () => {
  it('shows services, durations, bars, errors, events and links', () => {
    expect(`\n${render(checkoutTrace)}\n`).toBe(`
trace 4bf92f3577b34da6a3ce929d0e0e4736
4 spans, 4 services, 1 error, 100 ms, from 2026-01-01 00:00:00.000 UTC

web  GET /checkout                    100 ms  ██████████████████████████████████
└─ checkout  place order (1 link)    85.0 ms     █████████████████████████████
   ├─ stock  reserve                    0 ns      ▏
   └─ payment  charge (2 events)     40.0 ms               ██████████████
      ✗ card declined
`);
  });

  it('shows the start in the local time zone, as trace lists do', () => {
    onTestFinished(() => void vi.unstubAllEnvs());
    for (const [zone, offset] of [
      ['Asia/Tokyo', '+09:00'],
      ['America/St_Johns', '-03:30'],
    ]) {
      vi.stubEnv('TZ', zone);
      expect(render(checkoutTrace)).toContain(
        `from ${formatLocalTime(Date.parse('2026-01-01T00:00:00Z'))} ${offset}\n`,
      );
    }
  });

  it('fits the width of the terminal', () => {
    for (const width of [40, 60, 100, 200]) {
      for (const line of getSpanLines(render(checkoutTrace, { width, color: false })))
        expect(line.length).toBeLessThanOrEqual(width);
    }
    expect(`\n${getSpanLines(render(checkoutTrace, { width: 40, color: false })).join('\n')}\n`).toBe(`
web  GET /checkout       100 ms
└─ checkout  place …    85.0 ms
   ├─ stock  reserve       0 ns
   └─ payment  char…    40.0 ms
      ✗ card declined
`);
  });

  it('colors services and errors only if color is enabled', () => {
    expect(render(checkoutTrace)).not.toContain('\u001B');
    const colored = render(checkoutTrace, { width: 80, color: true });
    expect(colored).toMatch(/\u001B\[31m *✗ card declined/);
    expect(colored.replaceAll(/\u001B\[\d+m/g, '')).toBe(render(checkoutTrace));
  });
});

describe('a malformed trace still shows every span once', () => {
  it('marks a span whose parent is missing, and shows it as a root', () => {
    const json = createTraceJson({ id: 'b1', parent: 'ee', name: 'orphan', startUs: 0, endUs: 10 });
    expect(getSpanLines(render(json))[0]).toMatch(/^shop {2}orphan \(missing parent\) /);
  });

  it('shows two spans that are parents of each other', () => {
    const json = createTraceJson(
      { id: 'a1', parent: 'b1', name: 'first', startUs: 0, endUs: 10 },
      { id: 'b1', parent: 'a1', name: 'second', startUs: 1, endUs: 9 },
    );
    expect(getSpanLines(render(json)).map((line) => line.split('  ')[1]?.trim().split(' ')[0])).toEqual([
      'first',
      'second',
    ]);
  });

  it.each([
    ['whose parent ID is all zeros', '0000000000000000'],
    ['that is its own parent', 'a1'],
  ])('shows a span %s as an ordinary root', (_, parent) => {
    const json = createTraceJson(
      { id: 'a1', parent, name: 'root', startUs: 0, endUs: 10 },
      { id: 'b1', parent: 'a1', name: 'child', startUs: 1, endUs: 9 },
    );
    expect(getSpanLines(render(json)).map((line) => line.slice(0, 15).trimEnd())).toEqual([
      'shop  root',
      '└─ shop  child',
    ]);
  });

  it('shows both spans that share an ID, with the children under the first', () => {
    const json = createTraceJson(
      { id: 'a1', name: 'root', startUs: 0, endUs: 10 },
      { id: 'a1', name: 'root again', startUs: 0, endUs: 12 },
      { id: 'b1', parent: 'a1', name: 'child', startUs: 1, endUs: 2 },
    );
    expect(getSpanLines(render(json)).map((line) => line.slice(0, 18).trimEnd())).toEqual([
      'shop  root',
      '└─ shop  child',
      'shop  root again',
    ]);
  });

  it('strips terminal control sequences from names', () => {
    const json = createTraceJson({
      service: 'e\u001B[31mvil',
      id: 'a1',
      name: 'a\u0007b\u001B]0;title\u0007c\r\nd\u202Ee',
      startUs: 0,
      endUs: 1,
    });
    const text = render(json);
    expect(text).not.toMatch(/[^\P{C}\n]/u);
    expect(getSpanLines(text)).toHaveLength(1);
  });

  deepTest('shows a chain of 100,000 nested spans within the terminal width', () => {
    const toSpanId = (index: number): string => (index + 1).toString(16).padStart(16, '0');
    const chain = Array.from({ length: 100_000 }, (_, index) => ({
      id: toSpanId(index),
      parent: index === 0 ? '' : toSpanId(index - 1),
      name: 'step',
      startUs: index,
      endUs: 100_000,
    }));
    const lines = getSpanLines(render(createTraceJson(...chain)));
    expect(lines).toHaveLength(100_000);
    expect(Math.max(...lines.slice(-10).map((line) => line.length))).toBeLessThanOrEqual(80);
  });

  it('prints a message for an empty trace', () => {
    expect(render('{}')).toBe('The trace is empty.');
  });
});

it('aligns columns despite wide and combining characters', () => {
  const json = createTraceJson(
    { id: 'a1', name: '支払い', startUs: 0, endUs: 10 },
    { id: 'b1', name: 'cafe\u0301', startUs: 0, endUs: 10 },
  );
  const [wide = '', combining = ''] = getSpanLines(render(json));
  // The three wide characters each take one extra column, and the combining accent takes none.
  expect(wide.indexOf('10.0 µs') + 3).toBe(combining.indexOf('10.0 µs') - 1);
});

it('formats durations with three significant digits, or with two units', () => {
  const formatted = [0n, 999n, 1_500n, 12_345_678n, 123_456_789n, 61_000_000_000n, -1_000_000n].map(formatDuration);
  expect(formatted).toEqual(['0 ns', '999 ns', '1.50 µs', '12.3 ms', '123 ms', '1 min 1 s', '-1.00 ms']);
});
