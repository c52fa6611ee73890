namespace DivCo.Training.Diagnosis;

/// <summary>Thrown when an examination can't go on. The state is unchanged, and the training continues.</summary>
/// <param name="message">A clause that gives the reason.</param>
internal sealed class ExaminationException(string message) : Exception(message);
