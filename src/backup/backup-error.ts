/** A failure to read or change a backup. Its message is written for the operator. */
export class BackupError extends Error {
  override readonly name = 'BackupError';
}
