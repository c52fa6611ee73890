namespace DivCo.Formats;

/// <summary>Thrown if a file that a client has sent is missing or damaged. The message names the file and says how to repair it.</summary>
/// <remarks>It's no <see cref="IOException"/>, because readers of archives would report that as an error of the user's file.</remarks>
/// <param name="fault">Completes a sentence about the file.</param>
public sealed class StoredFileException(string path, string fault)
    : Exception($"the stored file {path} {fault}; {Remedy}")
{
    public const string Remedy =
        "to replace it, submit the sweep file again with the same --id; then 'divco resume' continues the trials that have failed";
}
