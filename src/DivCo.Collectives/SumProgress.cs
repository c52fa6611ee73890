namespace DivCo.Collectives;

/// <summary>
/// Callbacks with which the caller of an all-reduce fills the buffers and takes the result while other parts are in flight. They run on the caller's
/// thread. Each gets a number of elements, counted from the start of the buffers, which grows with each call.
/// </summary>
/// <param name="Needed">Must return only when this rank's sums have that many elements.</param>
/// <param name="Finished">Called when that many elements of the result are final.</param>
public sealed record SumProgress(Action<int> Needed, Action<int> Finished);
