/**
 * Frames and messages round-trip, and malformed input causes nothing worse than a `FrameError`. *Signals* are the
 * frames of the handshake and the keepalive. On the wire, `sentence` is an error message. The other keys and message
 * kinds are documented in src/replication/transport/transport.ts.
 */
import * as fc from 'fast-check';
import { Packr } from 'msgpackr';
import { describe, expect, it } from 'vitest';
import { crc32 } from '../../../src/platform/digest.ts';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import { asHash, asIndex, asReplicaId, asTerm, type Entry, zeroHash } from '../../../src/raft/types.ts';
import { encodeEntry } from '../../../src/store/log/entry.ts';
import { decodeMessage, encodeMessage } from '../../../src/replication/transport/codec.ts';
import { packFields, FrameError } from '../../../src/replication/transport/frame-header.ts';
import { encodeFrame, FrameReader, type Frame } from '../../../src/replication/transport/frame.ts';
import {
  decodeSignal,
  encodeSignal,
  checkPeerCompatibility,
  type Signal,
} from '../../../src/replication/transport/handshake.ts';
import type { PeerMessage } from '../../../src/replication/transport/transport.ts';
import { limits } from '../../../src/common/limits.ts';
import { anyMessage, chainPayloads, makeHello, n2, makeReport } from './samples.ts';

const concat = (pieces: readonly Uint8Array[]): Uint8Array => new Uint8Array(Buffer.concat(pieces));

/** Reads frames from a stream that arrives in chunks, cycling through the given sizes. */
function readFrames(
  stream: Uint8Array,
  sizes: readonly number[] = [Infinity],
  maxFrameBytes: number = limits.frameBytesMax,
): Frame[] {
  const frames: Frame[] = [];
  const reader = new FrameReader({
    maxFrameBytes,
    onFrame: ({ header, body }) => frames.push({ header: header.slice(), body: body.slice() }),
  });
  for (let offset = 0, chunk = 0; offset < stream.length; chunk++) {
    const size = sizes[chunk % sizes.length] ?? 1;
    reader.push(stream.subarray(offset, offset + size));
    offset += size;
  }
  return frames;
}

const makeFrame = (header: unknown, body: readonly Uint8Array[] = []): Frame => {
  const [frame] = readFrames(concat(encodeFrame(packFields(header as Record<string, unknown>), body)));
  if (frame === undefined) throw new Error('no frame');
  return frame;
};

describe('messages', () => {
  it.each(['members-changed', 'mode-changed', 'archive-changed', 'traces-erased'] as const)(
    'truncates an error message in %s that the receiver would reject as too long',
    (kind) => {
      const createMessage = (sentence: string): PeerMessage => ({
        kind,
        requestId: 'request',
        result: { outcome: 'refused', code: 'conflict', sentence },
      });
      const roundTrip = (text: string): PeerMessage[] =>
        readFrames(concat(encodeMessage(createMessage(text)))).map((frame) => decodeMessage(frame));
      expect(roundTrip('x'.repeat(1_024))).toEqual([createMessage('x'.repeat(1_024))]);
      expect(roundTrip('x'.repeat(1_025))).toEqual([createMessage(`${'x'.repeat(1_023)}…`)]);
      expect(roundTrip('😀'.repeat(600))).toEqual([createMessage(`${'😀'.repeat(511)}\uFFFD…`)]);
    },
  );

  it('round-trips every message, however the stream is chunked', async () => {
    await fc.assert(
      fc.property(
        fc.array(anyMessage, { maxLength: 6 }),
        fc.array(fc.integer({ min: 1, max: 40 }), { minLength: 1 }),
        (messages, sizes) => {
          const stream = concat(messages.flatMap((message) => encodeMessage(message)));
          expect(readFrames(stream, sizes).map((frame) => decodeMessage(frame))).toEqual(messages);
        },
      ),
    );
  });

  it('rejects a log base with a malformed hash or replica ID', () => {
    const position = { index: asIndex(1), term: asTerm(1), hash: zeroHash };
    const base = { position, timeMs: 0, configurationIndex: asIndex(0), formatLevel: 1 };
    const makeMessage = (hash: string, voter: string): PeerMessage => {
      const configuration = createVoterConfiguration([asReplicaId(voter)]);
      return { kind: 'trimmed', base: { ...base, position: { ...position, hash: asHash(hash) }, configuration } };
    };
    const roundTrip = (message: PeerMessage): PeerMessage[] =>
      readFrames(concat(encodeMessage(message))).map((frame) => decodeMessage(frame));
    const valid = makeMessage(zeroHash, 'n1#a');
    expect(roundTrip(valid)).toEqual([valid]);
    for (const invalid of [makeMessage('none', 'n1#a'), makeMessage(zeroHash, 'n1'), makeMessage(zeroHash, '#a')])
      expect(() => roundTrip(invalid)).toThrow(FrameError);
  });

  it('encodes a block without copying it', () => {
    const payload = new Uint8Array(1000).fill(7);
    expect(encodeMessage({ kind: 'forward', term: asTerm(1), payload })).toContain(payload);
  });

  it('throws on encoding a message that exceeds the frame limit', () => {
    const payload = new Uint8Array(limits.frameBytesMax);
    expect(() => encodeMessage({ kind: 'forward', term: asTerm(1), payload })).toThrow(RangeError);
  });

  it('a changed byte causes a FrameError or an incomplete frame, never a different message', async () => {
    await fc.assert(
      fc.property(anyMessage, fc.nat(), fc.integer({ min: 1, max: 255 }), (message, position, mask) => {
        const stream = concat(encodeMessage(message));
        const offset = position % stream.length;
        stream[offset] = (stream[offset] ?? 0) ^ mask;
        let decoded: unknown[];
        try {
          decoded = readFrames(stream).map((frame) => decodeMessage(frame));
        } catch (error) {
          expect(error).toBeInstanceOf(FrameError);
          return;
        }
        // An increased body length leaves the frame incomplete. A checksum catches every other change.
        expect(decoded).toEqual([]);
      }),
      { numRuns: 500 },
    );
  });

  it('any header in a valid frame either decodes or throws FrameError', async () => {
    const kinds = fc.constantFrom(
      'raft',
      'forward',
      'found',
      'fetch',
      'fetched',
      'lacking',
      'trimmed',
      'change-members',
      'members-changed',
      'hand-over',
      'not-handed-over',
      'report',
      'hello',
      'append',
      'vote',
      'timeout-now',
      '__proto__',
    );
    const value = fc.oneof(fc.anything({ withBigInt: false, maxDepth: 2 }), kinds);
    const header = fc.record(
      {
        kind: kinds,
        signal: kinds,
        message: fc.record({ type: kinds, from: value, term: value, sizes: value }),
        term: value,
        voters: value,
        index: value,
        hash: value,
        id: value,
        to: value,
        code: value,
        reason: value,
      },
      { requiredKeys: ['kind'] },
    );
    await fc.assert(
      fc.property(header, fc.uint8Array({ maxLength: 20 }), (fields, body) => {
        for (const decode of [decodeMessage, decodeSignal]) {
          let frame: Frame;
          try {
            frame = makeFrame(fields, [body]);
          } catch {
            return;
          }
          try {
            decode(frame);
          } catch (error) {
            expect(error).toBeInstanceOf(FrameError);
          }
        }
      }),
    );
  });
});

describe('entries', () => {
  const entries = chainPayloads([new Uint8Array([1, 2, 3]), new Uint8Array([4, 5]), new Uint8Array()]);
  const envelope = { from: 'n1#aa', to: 'n2#bb', term: 1, boot: 'b', session: 1, previousTerm: 0, commit: 0 };
  const makeAppend = (
    records: readonly Uint8Array[],
    previousIndex = 0,
    sizes = records.map((record) => record.length),
  ): Frame => makeFrame({ kind: 'raft', message: { ...envelope, type: 'append', previousIndex, sizes } }, records);
  const records = entries.map((entry) => encodeEntry(entry));

  it('round-trip unchanged', () => {
    expect(decodeMessage(makeAppend(records))).toMatchObject({ message: { entries } });
  });

  it.each([
    ['out of order', () => makeAppend([records[1], records[0], records[2]] as Uint8Array[])],
    ['at the wrong index', () => makeAppend(records, 1)],
    [
      'that are truncated',
      () =>
        makeAppend(
          records.slice(0, 2),
          0,
          records.map((record) => record.length),
        ),
    ],
    [
      'with trailing bytes',
      () =>
        makeAppend(
          records,
          0,
          records.slice(0, 2).map((record) => record.length),
        ),
    ],
    [
      'with a broken hash chain',
      () =>
        makeAppend([
          records[0],
          ...chainPayloads([new Uint8Array([9])], { index: 1, term: 1, hash: zeroHash }).map((entry) =>
            encodeEntry(entry),
          ),
        ] as Uint8Array[]),
    ],
    ['whose index overflows', () => makeAppend(records, Number.MAX_SAFE_INTEGER)],
  ])('%s are rejected', (_, frame) => {
    expect(() => decodeMessage(frame())).toThrow(FrameError);
  });

  it('are rejected if the checksum is valid but the payload hash is wrong', () => {
    const record = (records[0] ?? new Uint8Array()).slice();
    record[record.length - 1] = 99;
    new DataView(record.buffer).setUint32(0, crc32(record.subarray(4)));
    expect(() => decodeMessage(makeAppend([record]))).toThrow(/invalid entry 1/);
  });
});

describe('a fetch', () => {
  const [first, second] = chainPayloads([new Uint8Array([1, 2, 3]), new Uint8Array([4, 5])]) as [Entry, Entry];
  const makeFetchResponse = (index: unknown, body: Uint8Array): Frame => makeFrame({ kind: 'fetched', index }, [body]);

  it.each([
    ['without a hash', { kind: 'fetch', index: 1 }],
    ['with a short hash', { kind: 'fetch', index: 1, hash: '00' }],
    ['with a long hash', { kind: 'fetch', index: 1, hash: `${zeroHash}00` }],
    ['with a malformed hash', { kind: 'fetch', index: 1, hash: zeroHash.replace('0', 'A') }],
    ['with a negative index', { kind: 'fetch', index: -1, hash: zeroHash }],
  ])('%s is rejected', (_, header) => {
    expect(() => decodeMessage(makeFrame(header))).toThrow(FrameError);
  });

  it('with a body is rejected', () => {
    expect(() => decodeMessage(makeFrame({ kind: 'fetch', index: 1, hash: zeroHash }, [new Uint8Array(1)]))).toThrow(
      'unexpected body in fetch message',
    );
  });

  it('response must contain exactly one intact entry with the stated index', () => {
    expect(decodeMessage(makeFetchResponse(1, encodeEntry(first)))).toEqual({ kind: 'fetched', entry: first });
    expect(() => decodeMessage(makeFetchResponse(1, encodeEntry(second)))).toThrow(FrameError);
    expect(() => decodeMessage(makeFetchResponse(undefined, encodeEntry(first)))).toThrow(FrameError);
    expect(() => decodeMessage(makeFetchResponse(1, new Uint8Array(0)))).toThrow(FrameError);
    expect(() => decodeMessage(makeFetchResponse(1, concat([encodeEntry(first), encodeEntry(second)])))).toThrow(
      FrameError,
    );
  });

  it('response is rejected if the checksum is valid but the payload hash is wrong', () => {
    const record = encodeEntry(first).slice();
    record[record.length - 1] = 99;
    new DataView(record.buffer).setUint32(0, crc32(record.subarray(4)));
    expect(() => decodeMessage(makeFetchResponse(1, record))).toThrow(/invalid entry 1/);
  });
});

describe('untrusted frames', () => {
  const makePrefix = (bodyBytes: number, headerBytes: number): Uint8Array => {
    const bytes = new Uint8Array(12);
    new DataView(bytes.buffer).setUint32(0, bodyBytes);
    new DataView(bytes.buffer).setUint32(4, headerBytes);
    return bytes;
  };

  it('checks lengths before allocating a buffer', () => {
    expect(() => readFrames(makePrefix(0xffffffff, 100))).toThrow(/must be at most 33554432 bytes/);
    expect(() => readFrames(makePrefix(0, limits.frameHeaderBytesMax + 1))).toThrow(/must be 1 to 16384 bytes/);
    expect(() => readFrames(makePrefix(0, 0))).toThrow(FrameError);
    expect(() =>
      readFrames(concat(encodeFrame(packFields({ kind: 'x' }), [new Uint8Array(5000)])), [Infinity], 4096),
    ).toThrow(FrameError);
  });

  it('random bytes cause a FrameError or an incomplete frame', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), (noise) => {
        try {
          expect(readFrames(noise)).toEqual([]);
        } catch (error) {
          expect(error).toBeInstanceOf(FrameError);
        }
      }),
    );
  });

  const makeRawFrame = (bytes: readonly number[]): Frame => {
    const [frame] = readFrames(concat(encodeFrame(Uint8Array.from(bytes))));
    if (frame === undefined) throw new Error('no frame');
    return frame;
  };
  // Headers are MessagePack. These bytes start an array of 16,128 elements.
  const arrayHeader = [0xdc, 0x3f, 0x00];
  it.each([
    ['nested arrays that declare gigabytes', Array.from({ length: 3000 }, () => arrayHeader).flat()],
    ['an array of four billion elements', [0xdd, 0xff, 0xff, 0xff, 0xff]],
    ['a string longer than the header', [0xdb, 0xff, 0xff, 0xff, 0xff, 1]],
    ['16,000 unterminated nested arrays', Array<number>(16_000).fill(0x91)],
    ['16,000 terminated nested arrays', [...Array<number>(16_000).fill(0x91), 1]],
    ['an extension', [0xd4, 0x01, 0x00]],
    ['a date', [...new Packr({ useRecords: false }).pack({ kind: new Date() })]],
    ['binary', [0xc4, 0x01, 0x00]],
    ['two values', [0x80, 0x80]],
    ['a value that is not a map', [0x01]],
    ['a truncated number', [0xcd, 0x01]],
  ])('rejects a header that contains %s', (_, bytes) => {
    expect(() => decodeMessage(makeRawFrame(bytes))).toThrow(FrameError);
  });

  it('throws a FrameError, not a stack overflow, if the `kind` field is a deeply nested array', () => {
    for (let depth = 1_000; depth < 16_000; depth += 500) {
      const header = [0x81, 0xa4, ...Buffer.from('kind'), ...Array<number>(depth).fill(0x91), 1];
      expect(() => decodeMessage(makeRawFrame(header))).toThrow(FrameError);
    }
  });
});

describe('signals', () => {
  it.each<Signal>([
    { signal: 'hello', to: n2, channel: 'bulk', hello: makeHello('n1', { clusterId: null, founded: false }) },
    { signal: 'welcome', hello: makeHello('n2') },
    ...[0, 31, 32, 255, 256, 1024].map((length): Signal => ({
      signal: 'refuse',
      code: 'stranger',
      sentence: 'x'.repeat(length),
    })),
    { signal: 'ping' },
  ])('round-trips $signal', (signal) => {
    expect(readFrames(concat(encodeSignal(signal))).map((frame) => decodeSignal(frame))).toEqual([signal]);
  });

  it('rejects a hello whose replica belongs to another node', () => {
    const hello = makeHello('n1', { node: n2 });
    expect(() => decodeSignal(makeFrame({ signal: 'welcome', hello }))).toThrow(/does not match the node ID/);
  });

  it('decodes an unknown rejection code as "other"', () => {
    const message = 'n2 belongs to the cluster as it was before `quorate recover`';
    expect(decodeSignal(makeFrame({ signal: 'refuse', sentence: message, code: 'of another age' }))).toEqual({
      signal: 'refuse',
      code: 'other',
      sentence: message,
    });
  });

  it('rejects a peer other than the one that was dialed', () => {
    expect(checkPeerCompatibility(makeHello('n1'), makeHello('n2'), n2)).toBeNull();
    expect(checkPeerCompatibility(makeHello('n1'), makeHello('n3'), n2)).toEqual({
      code: 'misdirected',
      sentence: 'n1 expected n2 at this address but reached n3: check the addresses in --cluster',
    });
  });

  it('decodeSignal returns null for a message', () => {
    const [frame] = readFrames(concat(encodeMessage(makeReport())));
    expect(frame && decodeSignal(frame)).toBeNull();
  });
});
