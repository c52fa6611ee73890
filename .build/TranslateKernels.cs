// Writes the PTX of all kernels for GPUs to a JSON file. DivCo.Tasks.csproj compiles and runs this program.
// Arguments: a file with the paths of DivCo.Tasks.dll and its libraries, and the file to write.
using System.IO;
using System.Linq;
using System.Runtime.Loader;
using System.Text.Json;
using DivCo.Tasks.Kernels;

var libraries = File.ReadAllLines(args[0]).ToDictionary(Path.GetFileNameWithoutExtension, Path.GetFullPath);
AssemblyLoadContext.Default.Resolving += (context, library) =>
    libraries.TryGetValue(library.Name, out var path) ? context.LoadFromAssemblyPath(path) : null;
Write(args[1]);

// This is a method of its own, because .NET loads the libraries of a method before it runs its first line.
static void Write(string file)
{
    // ILGPU numbers its names with one counter for the process. In parallel, each build would write other names.
    var kernels = GpuKernel.All.ToDictionary(kernel => kernel.Name, kernel => kernel.Translate());

    // The next build would take a half-written file for up to date.
    File.WriteAllText($"{file}.part", JsonSerializer.Serialize(kernels));
    File.Move($"{file}.part", file, overwrite: true);
}
