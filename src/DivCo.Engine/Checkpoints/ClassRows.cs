namespace DivCo.Engine.Checkpoints;

/// <summary>The rows that a tensor with a row for each class takes from another trial.</summary>
public sealed record ClassRows(int Axis, IReadOnlyList<TakenRow> Rows);

/// <summary>The position of a row along the axis of the classes, in the new tensor and in the old one.</summary>
public sealed record TakenRow(int New, int Old);
