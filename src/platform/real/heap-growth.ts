/**
 * How far V8's heap grows before it is collected. V8 counts buffers outside of its heap as if they were in it, and the heap is small.
 * So ingest needs much room, or V8 would mark the whole heap several times a second. But what is read from the disk is soon garbage,
 * and statistics read hundreds of megabytes. So they get little room, and the young generation is collected often: it holds most of
 * that garbage, and V8 does not see how large its buffers are. All statistics of 60 million spans then take a node to 215 MiB, and
 * else to 370.
 */
import { setFlagsFromString } from 'node:v8';
import { limits } from '../../common/limits.ts';
import type { KeyValueOperation } from '../key-value.ts';

const setPercent = (percent: number): void => setFlagsFromString(`--heap-growing-percent=${percent}`);

/** There with the flag `--expose-gc`. */
const { gc } = globalThis;

interface NodeHeap {
  /** Runs while the node reads much. */
  readonly reading: NodeJS.Timeout;
  isReading: boolean;
  hasRoom: boolean;
  /** Bytes since the last change. */
  read: number;
  written: number;
}

/** null: this process is no node of a cluster. */
let heap: NodeHeap | null = null;

/** For processes that only take in spans. */
export function makeRoomForIngest(): void {
  setPercent(limits.heapGrowingPercent);
}

/** For nodes, which also read from their disk. */
export function makeRoomWhileIngesting(): void {
  setPercent(limits.heapGrowingPercentReading);
  const reading = setTimeout(() => {
    if (heap !== null) [heap.isReading, heap.written] = [false, 0];
  }, limits.heapReadingMs).unref();
  heap = { reading, isReading: false, hasRoom: false, read: 0, written: 0 };
}

/** These are about to be written to the disk. */
export function noteWritten(operations: readonly KeyValueOperation[]): void {
  if (heap === null || heap.hasRoom || heap.isReading) return;
  for (const operation of operations) if (operation.type === 'put') heap.written += operation.value.length;
  if (heap.written < limits.heapBytesNoted) return;
  heap.hasRoom = true;
  setPercent(limits.heapGrowingPercent);
}

/** Bytes that were read from the disk. */
export function noteRead(bytes: number): void {
  if (heap === null) return;
  heap.read += bytes;
  if (heap.read < limits.heapBytesNoted) return;
  heap.read = 0;
  if (heap.hasRoom) setPercent(limits.heapGrowingPercentReading);
  heap.hasRoom = false;
  heap.isReading = true;
  heap.reading.refresh();
  gc?.({ type: 'minor' });
}
