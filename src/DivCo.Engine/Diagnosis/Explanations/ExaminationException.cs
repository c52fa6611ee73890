namespace DivCo.Engine.Diagnosis;

/// <summary>Thrown when an examination can't go on. The state is unchanged, and the training continues.</summary>
/// <param name="message">A clause that gives the reason.</param>
public sealed class ExaminationException(string message) : Exception(message);
