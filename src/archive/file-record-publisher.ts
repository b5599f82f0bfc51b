/** Publishes the records of the live files. Only the days that have changed are sent to the writing process. */
import type { ArchivedFile } from '../store/log/archive-record.ts';
import { groupFilesByDay, type LocationControl } from './location-control.ts';

interface PublishedDay {
  readonly files: readonly ArchivedFile[];
  readonly key: string;
}

/** Encoding a message blocks the node for about 5 µs per file. */
const batchFiles = 2_000;

export class FileRecordPublisher {
  readonly #control: Pick<LocationControl, 'publish'>;
  #days = new Map<number, PublishedDay>();

  constructor(control: Pick<LocationControl, 'publish'>) {
    this.#control = control;
  }

  async publish(epoch: string, liveFiles: readonly ArchivedFile[]): Promise<void> {
    // If an object has been removed, the second attempt sends all days.
    if (!(await this.#publishChanges(epoch, liveFiles)) && !(await this.#publishChanges(epoch, liveFiles)))
      throw new Error('objects under state/ were removed while the file records were being published');
  }

  async #publishChanges(epoch: string, liveFiles: readonly ArchivedFile[]): Promise<boolean> {
    const [previousDays, days] = [this.#days, new Map<number, PublishedDay>()];
    this.#days = new Map();
    let batch: ArchivedFile[] = [];
    const send = async (keptKeys: readonly string[] | 'all'): Promise<boolean> => {
      const { keys, lacksKeptObject } = await this.#control.publish({
        epoch,
        state: { kind: 'files', files: batch },
        keptKeys,
      });
      for (const [position, [day, files]] of [...groupFilesByDay(batch)].entries())
        days.set(day, { files, key: keys[position] ?? '' });
      batch = [];
      return !lacksKeptObject;
    };
    for (const [day, files] of groupFilesByDay(liveFiles)) {
      const previous = previousDays.get(day);
      if (previous?.files.length === files.length && previous.files.every((file, position) => file === files[position]))
        days.set(day, previous);
      else batch = batch.concat(files);
      if (batch.length >= batchFiles) await send('all');
    }
    if (!(await send(Array.from(days.values(), ({ key }) => key)))) return false;
    this.#days = days;
    return true;
  }
}
