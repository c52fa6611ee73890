namespace DivCo.Children;

/// <summary>One fact about a step or its data, by which two calls are compared.</summary>
/// <param name="Name">Its name in a message, such as "the file config.json".</param>
/// <param name="Value">A digest, or a short value such as a version. It's never a secret.</param>
public sealed record Observation(ObservationKind Kind, string Name, string Value)
{
    private const int MaxLetters = 300;

    public bool IsValid() => IsPrintable(Name) && IsPrintable(Value);

    private static bool IsPrintable(string text) => text.Length <= MaxLetters && !text.Any(char.IsControl);
}

/// <summary>The subject of an <see cref="Observation"/>. Causes come before their effects.</summary>
public enum ObservationKind
{
    /// <summary>A file with the user's code, or a class or function of a script or a notebook.</summary>
    Source,

    /// <summary>A variable of a script or a notebook that the step uses, or an attribute of an instance.</summary>
    Variable,

    Library,

    /// <summary>A file that the step's construction reads.</summary>
    File,

    /// <summary>A small text file that Lightning's hooks for the data read.</summary>
    DataFile,

    /// <summary>The fact that the step writes a file that it also reads or looks for.</summary>
    Cache,

    /// <summary>An environment variable that the user's code reads.</summary>
    Environment,

    /// <summary>The length of the step's own Dataset, a sample of its rows, or what the user has declared about it.</summary>
    Rows,

    /// <summary>The tensors of the step before its training.</summary>
    State,

    /// <summary>A checksum of the first rehearsal.</summary>
    Proof,
}
