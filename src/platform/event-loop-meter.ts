/** Measures how much of the event loop's time goes to work that queries must give way to. */
export interface EventLoopMeter {
  /** Returns the time for which the event loop has been busy, less the excluded time, from an arbitrary origin. */
  getBusyMs(): number;
  /** Excludes time that a low-priority job, such as a query or packing, has just used. */
  exclude(runTimeMs: number): void;
}
