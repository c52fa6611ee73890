using DivCo.Engine.Training;

namespace DivCo.Workers;

/// <summary>The replica of a loop on a server, with what its children have reported at their start.</summary>
/// <param name="Versions">The versions of Python, PyTorch and the loop's libraries, such as "python 3.13.1, torch 2.10.0".</param>
/// <param name="Summary">Lines that say how the loop is trained.</param>
/// <param name="Warnings">Lines that say where the training may differ from what the loop's author expects.</param>
public sealed record OpenedLoop(
    Replica Replica,
    string Versions,
    IReadOnlyList<string> Summary,
    IReadOnlyList<string> Warnings
);
