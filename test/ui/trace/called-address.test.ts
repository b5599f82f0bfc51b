/** What a span called: the page says the same as searches do. */
import { expect, test } from 'vitest';
import { calledAddress as inNode } from '../../../src/otlp/called-address.ts';
import { SpanFields } from '../../../src/otlp/span-fields.ts';
import { WireReader } from '../../../src/otlp/wire.ts';
import { findCalledAddress } from '../../../ui/trace/called-address.ts';
import { scanFields } from '../../../ui/trace/protobuf-fields.ts';
import { randomExport } from '../../store/blocks/random-spans.ts';
import { SeededRandom } from '../../support/seeded-random.ts';

const second = 0x12;

test('for spans of all kinds', () => {
  const options = { nowMs: 1_800_000_000_000, services: 2, versions: 2, operations: 3, addresses: 40 };
  const page = Buffer.from(randomExport(new SeededRandom(4), 3_000, options));
  const fields = new SpanFields();
  const named = new Set<string>();
  for (const resource of scanFields(new WireReader(page), 0x0a))
    for (const scope of scanFields(new WireReader(page, ...resource), second))
      for (const [start, end] of scanFields(new WireReader(page, ...scope), second)) {
        fields.read(page, start, end);
        const expected = Buffer.from(inNode(page, fields)).toString();
        const [from, to] = findCalledAddress(new WireReader(page, start, end), fields.kind);
        // The columns of a trace do not ask for the others.
        if (fields.kind >= 3 && fields.kind <= 5) expect(page.toString('utf8', from, to)).toBe(expected);
        named.add(expected);
      }
  expect(named.size).toBeGreaterThan(30);
});
