/** The default type of data and results. Programs that are written for BullMQ rely on it being `any`. */
// oxlint-disable-next-line typescript/no-explicit-any
export type Untyped = any;
