/** The packs of every release remain readable. test/releases/README.md explains how to add one. */
import { globSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { expect, test } from 'vitest';
import { version } from '../../../src/common/version.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { firstReleaseByFormatLevel } from '../../../src/raft/format-level.ts';
import type { Entry } from '../../../src/raft/types.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import { decodeEntry, findHashError, readEntryLength } from '../../../src/store/log/entry.ts';
import { verifyPack } from '../../../src/store/packs/pack-verifier.ts';
import { toHex } from '../../../src/store/record.ts';
import { unpackEntries } from './pack-fixtures.ts';

const firstLevelWithPacks = 7;
const directory = join(import.meta.dirname, 'fixtures');
const releases = globSync('*.pack', { cwd: directory }).map((name) => basename(name, '.pack'));

function decodeEntries(records: Uint8Array): Entry[] {
  if (records.length === 0) return [];
  const length = readEntryLength(records);
  return [decodeEntry(records.subarray(0, length)), ...decodeEntries(records.subarray(length))];
}

/** Returns the parts of an entry that do not depend on the version of zstd. */
function describeEntry({ hash, kind, payload, rewritten }: Entry): unknown {
  if (kind !== 'block') return [hash, toHex(payload)];
  const reader = new BlockReader(payload, realCodec);
  const summary = reader.storedSummary;
  return {
    hash,
    purgedThrough: rewritten?.cleanTo ?? 0,
    id: reader.header.id,
    frames: Array.from(reader.frames(), ({ raw }) => toHex(raw)),
    summary: summary && [toHex(summary.table), toHex(summary.filter.bytes)],
    sections: reader.otherSections.map(([tag, bytes]) => [tag, toHex(bytes)]),
  };
}

test('there is a fixture for the first release of every format level that has packs', () => {
  const required = Object.entries(firstReleaseByFormatLevel).filter(
    ([level, release]) => Number(level) >= firstLevelWithPacks && version !== `${release}-dev`,
  );
  expect(releases).toEqual(expect.arrayContaining(required.map(([, release]) => release)));
});

test.each(releases)('a pack written by %s reproduces its entries', (release) => {
  const record = readFileSync(join(directory, `${release}.pack`));
  const originals = decodeEntries(readFileSync(join(directory, `${release}.entries`)));
  const rebuilt = unpackEntries(record);
  expect(rebuilt.map(describeEntry)).toEqual(originals.map(describeEntry));
  expect(rebuilt.flatMap((entry) => findHashError(entry) ?? [])).toEqual([]);
  expect(() => runSync(verifyPack(record, originals, realCodec))).not.toThrow();
});
