namespace DivCo.Training.Checkpoints;

/// <summary>The rows that a tensor with a row for each class takes from another trial.</summary>
internal sealed record ClassRows(int Axis, IReadOnlyList<TakenRow> Rows);

/// <summary>The position of a row along the axis of the classes, in the new tensor and in the old one.</summary>
internal sealed record TakenRow(int New, int Old);
