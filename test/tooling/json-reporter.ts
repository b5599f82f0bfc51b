/** Vitest's JSON reporter, without the line that announces the temporary report file. */
import { writeFile } from 'node:fs/promises';
import { JsonReporter } from 'vitest/node';

/** The environment variable that contains the path of the report. */
export const reportFileVariable = 'TEST_REPORT_FILE';

export default class QuietJsonReporter extends JsonReporter {
  override async writeReport(report: string): Promise<void> {
    await writeFile(process.env[reportFileVariable] ?? '', report);
  }
}
