namespace DivCo.Images;

/// <summary>Thrown if a data set can't be used. The message names the field or file, the value found, the allowed values and the fix.</summary>
public sealed class DatasetException(string message, Exception? inner = null) : Exception(message, inner)
{
    /// <summary>True if the only problem is that the data set has no test images.</summary>
    public bool IsWithoutTestImages { get; init; }
}
