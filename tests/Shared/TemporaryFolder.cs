namespace DivCo.Tests;

/// <summary>A new folder that is deleted with all its content at the end. It can stand wherever its path can.</summary>
internal sealed class TemporaryFolder : IDisposable
{
    public string Path { get; } = Directory.CreateTempSubdirectory("divco-test-").FullName;

    public static implicit operator string(TemporaryFolder folder) => folder.Path;

    public string File(params string[] names) => System.IO.Path.Combine([Path, .. names]);

    public override string ToString() => Path;

    public void Dispose() => Directory.Delete(Path, recursive: true);
}
