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
import type { SlotFile, SlotLayout } from '../slot-file.ts';
import { ignoreNotFound, toDiskError, withDiskErrors } from './system-error.ts';

/** Opens an existing file for reading and synchronous writing. */
const syncOpenFlags = constants.O_RDWR | constants.O_DSYNC;

export function openRealSlotFile(path: string, layout: SlotLayout): Promise<SlotFile> {
  return withDiskErrors(path, async () => {
    const handle = await openOrCreate(path, layout);
    try {
      const { size } = await handle.stat();
      // The missing slots of a truncated file read as never written, which the caller's checksums detect.
      if (size < layout.slotBytes * layout.slotCount) await handle.truncate(layout.slotBytes * layout.slotCount);
      await handle.sync();
      return new RealSlotFile(path, handle, layout);
    } catch (error) {
      await handle.close();
      throw error;
    }
  });
}

async function openOrCreate(path: string, layout: SlotLayout): Promise<FileHandle> {
  const existing = await open(path, syncOpenFlags).catch(ignoreNotFound);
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
  return open(path, syncOpenFlags);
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
  #isWriting = false;
  #failure: DiskError | null = null;

  constructor(path: string, handle: FileHandle, layout: SlotLayout) {
    this.#path = path;
    this.#handle = handle;
    this.slotBytes = layout.slotBytes;
    this.slotCount = layout.slotCount;
  }

  async read(): Promise<Uint8Array[]> {
    const bytes = new Uint8Array(this.slotBytes * this.slotCount);
    await withDiskErrors(this.#path, async () => {
      for (let offset = 0; offset < bytes.length;) {
        const { bytesRead } = await this.#handle.read(bytes, offset, bytes.length - offset, offset);
        if (bytesRead === 0) break;
        offset += bytesRead;
      }
    });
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
    if (this.#isWriting) throw new Error('a slot file write is already in progress');
    if (this.#failure !== null) throw this.#failure;
    this.#isWriting = true;
    try {
      for (let offset = 0; offset < bytes.length;) {
        const position = firstSlot * this.slotBytes + offset;
        const { bytesWritten } = await this.#handle.write(bytes, offset, bytes.length - offset, position);
        offset += bytesWritten;
      }
    } catch (error) {
      this.#failure = toDiskError(error, this.#path);
      throw this.#failure;
    } finally {
      this.#isWriting = false;
    }
  }

  async close(): Promise<void> {
    await this.#handle.close();
  }
}
