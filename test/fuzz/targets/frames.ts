/**
 * Fuzzes the peer framing. Any stream must yield messages or a FrameError, regardless of how it is split into chunks. A
 * decoded message must survive an encoding round trip.
 */
import { isDeepStrictEqual } from 'node:util';
import { crc32 } from 'node:zlib';
import * as fc from 'fast-check';
import { decodeMessage, encodeMessage } from '../../../src/replication/transport/codec.ts';
import { FrameReader } from '../../../src/replication/transport/frame.ts';
import type { PeerMessage } from '../../../src/replication/transport/transport.ts';
import type { SeededRandom } from '../../support/seeded-random.ts';
import { anyMessage } from '../../replication/transport/samples.ts';
import { mutateBytes, reduceBytes } from '../mutate-bytes.ts';
import type { Finding, Target } from '../target.ts';
import { FrameError } from '../../../src/replication/transport/frame-header.ts';

/** Far below the production limit, so that a corrupt length cannot cause a large allocation. */
const maxFrameBytes = 1 << 16;
const prefixBytes = 12;

/** Sampled once, because fast-check is too slow to call for each input. */
const samples: readonly Uint8Array[] = (await fc.sample(anyMessage, { numRuns: 400, seed: 1 })).map(
  (message) => new Uint8Array(Buffer.concat(encodeMessage(message))),
);

export const framesTarget: Target = {
  name: 'frames',
  generate: (random) => random.pick(samples),
  mutate(input, donor, random) {
    let mutated = input;
    for (let remaining = random.pick([1, 1, 2, 3]); remaining > 0; remaining -= 1)
      mutated = random.below(4) === 0 ? mutateBytes(mutated, donor, random) : mutateFrame(mutated, donor, random);
    return mutated;
  },
  reduce(input, random) {
    const frame = splitFrame(input);
    if (frame === null || random.below(2) === 0) return reduceBytes(input, random);
    return buildFrame(reduceBytes(frame.header, random), frame.body);
  },
  check(stream) {
    const unsplit = readFrames([stream]);
    const middle = stream.length >>> 1;
    const split = readFrames([stream.subarray(0, middle), stream.subarray(middle)]);
    const kinds = unsplit.messages.map((message) => (message.kind === 'raft' ? message.message.type : message.kind));
    const reason = unsplit.error?.replaceAll(/\d+/g, 'n') ?? '';
    const signature = `${kinds.slice(0, 3).join(' ')} ${32 - Math.clz32(stream.length)} ${reason}`;
    const finding = isDeepStrictEqual(unsplit, split)
      ? checkRoundTrip(unsplit.messages)
      : { kind: 'mismatch when the stream is split in two', detail: `${unsplit.error} | ${split.error}` };
    if (finding !== null) return { outcome: 'finding', signature, finding };
    const isIncomplete = unsplit.error === null && unsplit.messages.length === 0;
    return {
      outcome: isIncomplete ? 'incomplete frame' : unsplit.error === null ? 'accepted' : 'rejected',
      signature,
      finding,
    };
  },
};

interface ReadResult {
  readonly messages: readonly PeerMessage[];
  /** The error that ended the stream, or null if there was none. */
  readonly error: string | null;
}

function readFrames(chunks: readonly Uint8Array[]): ReadResult {
  const messages: PeerMessage[] = [];
  const reader = new FrameReader({
    maxFrameBytes,
    onFrame: (frame) => messages.push(decodeMessage(frame)),
  });
  try {
    for (const chunk of chunks) reader.push(chunk);
    return { messages, error: null };
  } catch (error) {
    if (error instanceof FrameError) return { messages, error: error.message };
    throw error;
  }
}

function checkRoundTrip(messages: readonly PeerMessage[]): Finding | null {
  for (const message of messages) {
    const reread = readFrames(encodeMessage(message));
    if (!isDeepStrictEqual(reread, { messages: [message], error: null }))
      return { kind: 'message mismatch after a round trip', detail: JSON.stringify([message, reread]) };
  }
  return null;
}

/**
 * Mutates the header or the body, and fixes the lengths and the checksum so that the mutation reaches the message
 * decoder.
 */
function mutateFrame(stream: Uint8Array, donor: Uint8Array, random: SeededRandom): Uint8Array {
  const frame = splitFrame(stream);
  if (frame === null) return mutateBytes(stream, donor, random);
  const { header, body } = frame;
  const donorHeader = splitFrame(donor)?.header ?? donor;
  if (body.length > 0 && random.below(4) === 0) return buildFrame(header, mutateBytes(body, donor, random));
  return buildFrame(mutateBytes(header, donorHeader, random), body);
}

interface FrameParts {
  readonly header: Uint8Array;
  /** All bytes after the header. */
  readonly body: Uint8Array;
}

/** Interprets the stream as a single frame. Returns null if the header is incomplete. */
function splitFrame(stream: Uint8Array): FrameParts | null {
  if (stream.length <= prefixBytes) return null;
  const headerEnd = prefixBytes + new DataView(stream.buffer, stream.byteOffset).getUint32(4);
  if (headerEnd > stream.length) return null;
  return { header: stream.subarray(prefixBytes, headerEnd), body: stream.subarray(headerEnd) };
}

function buildFrame(header: Uint8Array, body: Uint8Array): Uint8Array {
  const frame = new Uint8Array(prefixBytes + header.length + body.length);
  const view = new DataView(frame.buffer);
  view.setUint32(0, body.length);
  view.setUint32(4, header.length);
  view.setUint32(8, crc32(header, crc32(frame.subarray(0, 8))));
  frame.set(header, prefixBytes);
  frame.set(body, prefixBytes + header.length);
  return frame;
}
