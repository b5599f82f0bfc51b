/** Describes a broken connection between two nodes, in the same words for errors, the CLI and the UI. */

export interface BrokenLinkFields {
  readonly from: string;
  readonly to: string;
  /** `bulk` means that heartbeats and votes still get through. */
  readonly channel: 'control' | 'bulk';
  readonly error: string;
}

export function describeBrokenLink({ from, to, channel, error }: BrokenLinkFields): string {
  return `${from} cannot ${channel === 'bulk' ? 'send log entries to' : 'reach'} ${to} (${error})`;
}
