/**
 * A temporary copy of log blocks. A range is read once for each retention period, and the node would otherwise rebuild
 * its packed entries on the main thread each time. The sweep removes the copy of a killed writer.
 */
import { type FileHandle, open, rm } from 'node:fs/promises';
import type { ObjectStore } from '../../object-store/object-store.ts';
import { withDiskErrors } from '../../platform/real/system-error.ts';

export class BlockSpool {
  readonly #store: Pick<ObjectStore, 'createTempPath' | 'tempFileMode'>;
  readonly #blockSizes: number[] = [];
  #target: { readonly path: string; readonly file: FileHandle } | null = null;

  constructor(store: Pick<ObjectStore, 'createTempPath' | 'tempFileMode'>) {
    this.#store = store;
  }

  async append(payload: Uint8Array): Promise<void> {
    const path = this.#target?.path ?? (await this.#store.createTempPath());
    await withDiskErrors(path, async () => {
      this.#target ??= { path, file: await open(path, 'wx+', this.#store.tempFileMode) };
      await this.#target.file.writeFile(payload);
    });
    this.#blockSizes.push(payload.length);
  }

  /** Each block has a checksum, which its reader verifies. */
  async *read(): AsyncGenerator<Uint8Array, void, undefined> {
    let offset = 0;
    for (const size of this.#blockSizes) {
      const payload = Buffer.alloc(size);
      const result = await this.#target?.file.read(payload, 0, size, offset);
      if (result?.bytesRead !== size) throw new Error('the temporary copy of the range is truncated');
      offset += size;
      yield payload;
    }
  }

  async remove(): Promise<void> {
    if (this.#target === null) return;
    await this.#target.file.close();
    await rm(this.#target.path, { force: true });
  }
}
