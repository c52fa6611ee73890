namespace DivCo.Children;

/// <summary>A file or an environment variable that a step has read. <c>divco/_bundle/reads.py</c> notes them.</summary>
/// <param name="Name">The name of a variable, or the path of a file. Inside the project, the path is relative.</param>
/// <param name="Digest">A digest of the content, or one of the constants below.</param>
/// <param name="Text">The content, which later children get. Null if it's large or binary, or if it could be a secret.</param>
/// <param name="Seconds">The Unix time of the file's last change. Null if that says nothing, as in a library's cache.</param>
public sealed record StepRead(ReadKind Kind, string Name, string Digest, string? Text, double? Seconds)
{
    /// <summary>The step has looked for it in vain.</summary>
    public const string Absent = "absent";

    /// <summary>The step has created the file itself, so any content is right.</summary>
    public const string Written = "written";

    /// <summary>The file had changed before a trial first read it, so no content is right.</summary>
    public const string Lost = "lost";

    private bool IsOpened => Kind is ReadKind.File or ReadKind.DataFile;

    /// <summary>Returns true if both name the same file or variable.</summary>
    public bool HasNameOf(StepRead other) => Name == other.Name && (Kind == other.Kind || (IsOpened && other.IsOpened));

    public bool DiffersFrom(string digest) => Digest != digest && Digest != Written && digest != Written;

    public bool IsValid() =>
        Name.Length is > 0 and <= 4096 && Digest.Length <= 64 && Digest.All(char.IsAsciiLetterOrDigit);

    /// <summary>Returns its name for a message.</summary>
    public string Describe() => Describe(Name);

    /// <summary>Leaves out a file's folder, because a config or weights at another place must still be the same.</summary>
    public Observation ToObservation() =>
        Digest == Written
            ? new(ObservationKind.Cache, "the files that your code writes", Digest)
            : Kind switch
            {
                ReadKind.Variable => new(ObservationKind.Environment, Describe(), Digest),
                ReadKind.File => new(ObservationKind.File, Describe(Path.GetFileName(Name)), Digest),
                ReadKind.DataFile or ReadKind.Declared => new(ObservationKind.DataFile, Describe(), Digest),
            };

    private string Describe(string name)
    {
        const int MaxLetters = 200;
        var shown = ChildFinding.Clean(name[^Math.Min(name.Length, MaxLetters)..]);
        return Kind == ReadKind.Variable ? $"the environment variable {shown}" : $"the file {shown}";
    }
}

public enum ReadKind
{
    /// <summary>A file that an import or the setup reads.</summary>
    File,

    /// <summary>A small text file that Lightning's hooks for the data read. It may list paths, so it's only compared at the same place.</summary>
    DataFile,

    /// <summary>A file or a folder that the data declare. A trial checks these with its rows, so they only tell later calls apart.</summary>
    Declared,

    Variable,
}
