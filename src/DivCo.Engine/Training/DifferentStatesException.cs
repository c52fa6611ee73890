namespace DivCo.Engine.Training;

/// <summary>
/// Thrown on every rank if the ranks have different states at a checkpoint, which then isn't saved. No rank's state can be trusted, not even that of
/// a majority: the rank with the wrong weights has contributed to everybody's gradients.
/// </summary>
public sealed class DifferentStatesException(string message) : Exception(message);
