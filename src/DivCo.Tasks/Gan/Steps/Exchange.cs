namespace DivCo.Tasks.Gan;

/// <summary>A point of an update at which the ranks communicate. It must run before its tensors are disposed.</summary>
/// <param name="update">The number of the update in the trial, which identifies its collectives.</param>
internal delegate void Exchange(long update);
