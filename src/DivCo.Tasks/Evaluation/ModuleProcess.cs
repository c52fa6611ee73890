using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Tasks.Evaluation;

/// <summary>
/// A child Python with one metric, or one network for features: see <c>divco/_child/evaluation/metric_modules.py</c>. It starts at the first call, and again after a
/// failure. One thread at a time may use it.
/// </summary>
/// <param name="subject">The start of error messages.</param>
/// <param name="createOpening">Returns the first message, for the module's file and whether that is code.</param>
internal sealed class ModuleProcess(
    string subject,
    ModuleFile module,
    ChildHost host,
    Func<SafeFileHandle?, bool, ChildRequest> createOpening
) : IDisposable
{
    private PythonChild? _child;

    /// <summary>Sends a message, and waits for its result. Cancelling kills the child.</summary>
    /// <exception cref="EvaluationException">The module can't be loaded, or has failed. A new child would do the same.</exception>
    /// <exception cref="ChildException">The child has ended, or its device has failed.</exception>
    /// <exception cref="StoredFileException">The module's stored file is missing or damaged.</exception>
    public T Call<T>(ChildRequest<T> request, CancellationToken cancel)
        where T : class
    {
        try
        {
            _child ??= Start(cancel);
            using var onCancel = cancel.Register(_child.Kill);
            return _child.Call(request);
        }
        catch (ChildException e)
        {
            Dispose();
            cancel.ThrowIfCancellationRequested();
            if (e.IsCodeError)
            {
                throw new EvaluationException($"{subject}: {e.Message}", e);
            }

            throw new ChildException(e.Fault, $"{subject}: {e.Message}", e);
        }
    }

    public void Dispose()
    {
        _child?.Dispose();
        _child = null;
    }

    private PythonChild Start(CancellationToken cancel)
    {
        using var file = module.Path is { } path ? Copy(path) : null;
        var isCode = module.Path is not null && !UploadFields.IsWeights(module.Path);
        var child = PythonChild.Start(host with { Title = "its Python" }, cancel);
        try
        {
            using var onCancel = cancel.Register(child.Kill);
            child.Call(createOpening(file?.Handle, isCode));
            return child;
        }
        catch
        {
            child.Dispose();
            throw;
        }
    }

    private SharedFile Copy(string path)
    {
        try
        {
            using var stored = StoredFile.OpenRead(path);
            return SharedFile.CopyFrom(stored, stored.Length);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new EvaluationException($"{subject}: {e.Message}", e);
        }
    }
}
