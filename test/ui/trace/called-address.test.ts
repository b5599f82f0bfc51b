/** The UI must derive the same destination address from a span as the server's search does. */
import { expect, test } from 'vitest';
import { readPeerAddress as getServerAddress } from '../../../src/otlp/peer-address.ts';
import { SpanFields } from '../../../src/otlp/span-fields.ts';
import { WireReader } from '../../../src/otlp/wire.ts';
import { findCalledAddress } from '../../../ui/trace/called-address.ts';
import { scanFields } from '../../../ui/trace/protobuf-fields.ts';
import { randomExport } from '../../store/blocks/random-spans.ts';
import { SeededRandom } from '../../support/seeded-random.ts';

/** The protobuf tags of `TracesData.resource_spans`, `ResourceSpans.scope_spans` and `ScopeSpans.spans`. */
const [resourceSpansTag, scopeSpansTag, spansTag] = [0x0a, 0x12, 0x12];

test('matches the server for randomly generated spans', () => {
  const options = { nowMs: 1_800_000_000_000, serviceCount: 2, versionCount: 2, operationCount: 3, addressCount: 40 };
  const page = Buffer.from(randomExport(new SeededRandom(4), 3_000, options));
  const fields = new SpanFields();
  const addresses = new Set<string>();
  for (const resource of scanFields(new WireReader(page), resourceSpansTag))
    for (const scope of scanFields(new WireReader(page, ...resource), scopeSpansTag))
      for (const [start, end] of scanFields(new WireReader(page, ...scope), spansTag)) {
        fields.read(page, start, end);
        const expected = Buffer.from(getServerAddress(page, fields)).toString();
        const [from, to] = findCalledAddress(new WireReader(page, start, end), fields.kind);
        // The UI reads the address only for client, producer and consumer spans.
        if (fields.kind >= 3 && fields.kind <= 5) expect(page.toString('utf8', from, to)).toBe(expected);
        addresses.add(expected);
      }
  expect(addresses.size).toBeGreaterThan(30);
});
