/**
 * A slot file on a real file system. Its length never changes after creation, so a write costs no more than an
 * fdatasync: 0.2-0.5 ms (rule A1). The file is opened with O_DSYNC: a write returns when its bytes are on the disk. So
 * each batch of entries needs one call, and one trip to the thread pool. Opening the file syncs it, so everything that
 * `read` returns is durable. Otherwise a node could act on a term that the next power loss takes back.
 */
import { constants } from 'node:fs';
import { open, rename, rm, type FileHandle } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { DiskError } from '../disk-error.ts';
import type { SlotFile } from '../slot-file.ts';
import { toDiskError, ignoreAbsent } from './system-error.ts';

/** For reading and writing an existing file. Each write is synced when it returns. */
const syncedFlags = constants.O_RDWR | constants.O_DSYNC;

interface Shape {
  readonly slotBytes: number;
  readonly slotCount: number;
}

export async function openRealSlotFile(path: string, shape: Shape): Promise<SlotFile> {
  try {
    const handle = await openOrCreate(path, shape);
    try {
      const { size } = await handle.stat();
      // When damage has cut the file short, the rest reads as never written. The caller sees it by the checksums.
      if (size < shape.slotBytes * shape.slotCount) await handle.truncate(shape.slotBytes * shape.slotCount);
      await handle.sync();
      return new RealSlotFile(path, handle, shape);
    } catch (error) {
      await handle.close();
      throw error;
    }
  } catch (error) {
    throw toDiskError(error, path);
  }
}

async function openOrCreate(path: string, shape: Shape): Promise<FileHandle> {
  const found = await open(path, syncedFlags).catch(ignoreAbsent);
  if (found !== undefined) return found;
  // Real zeros, not a hole, so that no later write can meet a full disk. Renamed only when they are on the disk.
  const temporary = `${path}.new`;
  await rm(temporary, { force: true });
  const handle = await open(temporary, 'wx');
  try {
    await handle.writeFile(new Uint8Array(shape.slotBytes * shape.slotCount));
    await handle.sync();
  } finally {
    await handle.close();
  }
  await rename(temporary, path);
  await syncDirectory(dirname(path));
  return open(path, syncedFlags);
}

/** Makes creations, renames and removals in `path` durable. */
export async function syncDirectory(path: string): Promise<void> {
  const handle = await open(path, 'r');
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}

class RealSlotFile implements SlotFile {
  readonly slotBytes: number;
  readonly slotCount: number;
  readonly #path: string;
  readonly #handle: FileHandle;
  #writing = false;
  #failure: DiskError | null = null;

  constructor(path: string, handle: FileHandle, shape: Shape) {
    this.#path = path;
    this.#handle = handle;
    this.slotBytes = shape.slotBytes;
    this.slotCount = shape.slotCount;
  }

  async read(): Promise<Uint8Array[]> {
    const bytes = new Uint8Array(this.slotBytes * this.slotCount);
    try {
      for (let at = 0; at < bytes.length;) {
        const { bytesRead } = await this.#handle.read(bytes, at, bytes.length - at, at);
        if (bytesRead === 0) break;
        at += bytesRead;
      }
    } catch (error) {
      throw toDiskError(error, this.#path);
    }
    return Array.from({ length: this.slotCount }, (_, slot) =>
      bytes.slice(slot * this.slotBytes, (slot + 1) * this.slotBytes),
    );
  }

  async write(first: number, bytes: Uint8Array): Promise<void> {
    const count = bytes.length / this.slotBytes;
    if (!Number.isInteger(count) || count < 1 || first < 0 || first + count > this.slotCount) {
      throw new RangeError(`not whole slots inside the file: ${bytes.length} bytes at slot ${first}`);
    }
    if (this.#writing) throw new Error('a slot file takes one write at a time');
    if (this.#failure !== null) throw this.#failure;
    this.#writing = true;
    try {
      for (let at = 0; at < bytes.length;) {
        const { bytesWritten } = await this.#handle.write(bytes, at, bytes.length - at, first * this.slotBytes + at);
        at += bytesWritten;
      }
    } catch (error) {
      this.#failure = toDiskError(error, this.#path);
      throw this.#failure;
    } finally {
      this.#writing = false;
    }
  }

  async close(): Promise<void> {
    await this.#handle.close();
  }
}
