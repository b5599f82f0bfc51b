/** Vitest's JSON reporter, without the line that announces the temporary report file. */
import { writeFile } from 'node:fs/promises';
import { JsonReporter } from 'vitest/node';

/** Names the output file. */
export const reportFileVariable = 'TEST_REPORT_FILE';

export default class QuietJsonReporter extends JsonReporter {
  override async writeReport(report: string): Promise<void> {
    await writeFile(process.env[reportFileVariable] ?? '', report);
  }
}
