/** A problem found in a data directory by `quorate verify`. The field names are part of its JSON output. */
export interface Finding {
  /** `own log` is the local log of `ap` mode. */
  readonly part: 'files' | 'hard state' | 'log' | 'own log' | 'index';
  /** The location of the problem, for example `entry 17`. */
  readonly where: string;
  /** The problem itself, for example `checksum mismatch`. */
  readonly what: string;
}
