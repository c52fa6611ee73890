using DivCo.Formats;

namespace DivCo.Tasks.Torch;

/// <summary>
/// The file in /dev/shm with which LLVM's OpenMP, as in conda, marks each process. It only serves to notice a second copy of the library, and a
/// killed process leaves it behind. openmp.py deletes those of the children.
/// </summary>
internal static class OpenMpFile
{
    /// <summary>Deletes the file of this process, if there is one. Call it after the first use of OpenMP.</summary>
    public static void Delete()
    {
        try
        {
            foreach (var path in Directory.GetFiles("/dev/shm", $"__KMP_REGISTERED_LIB_{Environment.ProcessId}_*"))
            {
                Deletion.Delete(new WorkingFile(path));
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // There is no such folder, or the file is that of another user's earlier process.
        }
    }
}
