/** Merkle tree leaves can be computed for traces and files of any size. */
import { spawnSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { hashLeaf } from '../../../src/archive/proofs/merkle-tree.ts';
import { computeTraceLeaf } from '../../../src/archive/proofs/trace-leaves.ts';

test.each([1, 300_000])('computes the leaf of a trace with %i spans', (spanCount) => {
  const traceId = Buffer.alloc(16, 1);
  const bytes = Buffer.alloc(32 * spanCount);
  const spanHashes = Array.from({ length: spanCount }, (_, span) => {
    bytes.writeUInt32BE(span, 32 * span);
    return bytes.subarray(32 * span, 32 * (span + 1));
  });
  expect(computeTraceLeaf(traceId, spanHashes)).toEqual(hashLeaf(traceId, bytes));
});

test.each([
  ['one large trace', 1],
  ['trace IDs that are padded with zeros', 1_000],
])('builds the leaves for %s within a small heap', (_, traceCount) => {
  const moduleUrl = new URL('../../../src/archive/proofs/trace-leaves.ts', import.meta.url);
  const script = `import { LeafBuilder } from ${JSON.stringify(moduleUrl.href)};
    const builder = new LeafBuilder();
    const scopes = [{ resourceBytes: Buffer.alloc(0), scopeBytes: Buffer.alloc(0) }];
    for (let group = 0; group < 150; group += 1) {
      const rows = Array.from({ length: 1_000 }, (_, row) => {
        const raw = Buffer.allocUnsafe(20).fill(0);
        raw.writeUInt32BE(1 + (row % ${traceCount}), 12);
        raw.writeUInt32BE(1_000 * group + row, 16);
        return { raw, start: 0, end: raw.length, traceIdOffset: 0, scope: 0 };
      });
      builder.addGroup({ rows, scopes });
    }
    process.stdout.write(String(builder.finish().length / 32));`;
  const flags = ['--max-old-space-size=16', '--max-semi-space-size=1', '--input-type=module'];
  const { stdout } = spawnSync(process.execPath, [...flags, '--eval', script], { encoding: 'utf8' });
  expect(stdout).toBe(String(traceCount));
});
