/** The uncompressed streams of the pack that is being written or read. */
import { spanStreamCount } from '../pack-constants';
import { Vector } from './vector';

const streams: usize = memory.data(4 * 16, 4);

export function resetStreams(): void {
  for (let stream = 0; stream < spanStreamCount; stream += 1) store<Vector>(streams + 4 * stream, new Vector());
}

@inline
export function getStream(stream: i32): Vector {
  return load<Vector>(streams + 4 * stream);
}

export function getStreamStart(stream: i32): usize {
  return getStream(stream).start;
}

export function getStreamLength(stream: i32): usize {
  return getStream(stream).length;
}

/** Returns the address at which the host must write the stream. The padding allows wide loads at its end. */
export function allocateStream(stream: i32, bytes: usize): usize {
  return getStream(stream).extend(bytes + 16);
}
