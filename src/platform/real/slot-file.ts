/**
 * Implements `SlotFile` on a real file system. The file's length never changes, so a write costs only an fdatasync, or
 * 0.2 to 0.5 ms (rule A1 in docs/protocol.md). With O_DSYNC, a write returns once it is durable, so each batch of
 * entries needs one system call and one trip to the thread pool.
 *
 * The file is synced when it is opened, so everything that `read` returns is durable. Otherwise a node could act on a
 * term that the next power loss reverts.
 */
import { constants } from 'node:fs';
import { open, rename, rm, type FileHandle } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { DiskError } from '../disk-error.ts';
import type { SlotFile } from '../slot-file.ts';
import { toDiskError, ignoreNotFound } from './system-error.ts';

/** Opens an existing file for reading and synchronous writing. */
const syncedFlags = constants.O_RDWR | constants.O_DSYNC;

interface SlotLayout {
  readonly slotBytes: number;
  readonly slotCount: number;
}

export async function openRealSlotFile(path: string, layout: SlotLayout): Promise<SlotFile> {
  try {
    const handle = await openOrCreate(path, layout);
    try {
      const { size } = await handle.stat();
      // If the file was truncated, the missing slots read as never written, which the caller detects through its
      // checksums.
      if (size < layout.slotBytes * layout.slotCount) await handle.truncate(layout.slotBytes * layout.slotCount);
      await handle.sync();
      return new RealSlotFile(path, handle, layout);
    } catch (error) {
      await handle.close();
      throw error;
    }
  } catch (error) {
    throw toDiskError(error, path);
  }
}

async function openOrCreate(path: string, layout: SlotLayout): Promise<FileHandle> {
  const existing = await open(path, syncedFlags).catch(ignoreNotFound);
  if (existing !== undefined) return existing;
  // Write actual zeros instead of a sparse file, so that later writes cannot fail on a full disk. Rename after syncing.
  const temporaryPath = `${path}.new`;
  await rm(temporaryPath, { force: true });
  const handle = await open(temporaryPath, 'wx');
  try {
    await handle.writeFile(new Uint8Array(layout.slotBytes * layout.slotCount));
    await handle.sync();
  } finally {
    await handle.close();
  }
  await rename(temporaryPath, path);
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

  constructor(path: string, handle: FileHandle, layout: SlotLayout) {
    this.#path = path;
    this.#handle = handle;
    this.slotBytes = layout.slotBytes;
    this.slotCount = layout.slotCount;
  }

  async read(): Promise<Uint8Array[]> {
    const bytes = new Uint8Array(this.slotBytes * this.slotCount);
    try {
      for (let offset = 0; offset < bytes.length;) {
        const { bytesRead } = await this.#handle.read(bytes, offset, bytes.length - offset, offset);
        if (bytesRead === 0) break;
        offset += bytesRead;
      }
    } catch (error) {
      throw toDiskError(error, this.#path);
    }
    return Array.from({ length: this.slotCount }, (_, slot) =>
      bytes.slice(slot * this.slotBytes, (slot + 1) * this.slotBytes),
    );
  }

  async write(firstSlot: number, bytes: Uint8Array): Promise<void> {
    const slotCount = bytes.length / this.slotBytes;
    if (!Number.isInteger(slotCount) || slotCount < 1 || firstSlot < 0 || firstSlot + slotCount > this.slotCount) {
      throw new RangeError(
        `write of ${bytes.length} bytes at slot ${firstSlot} must cover whole slots within the file`,
      );
    }
    if (this.#writing) throw new Error('a slot file write is already in progress');
    if (this.#failure !== null) throw this.#failure;
    this.#writing = true;
    try {
      for (let offset = 0; offset < bytes.length;) {
        const { bytesWritten } = await this.#handle.write(
          bytes,
          offset,
          bytes.length - offset,
          firstSlot * this.slotBytes + offset,
        );
        offset += bytesWritten;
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
