using System.Collections.Concurrent;
using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// Source of all inputs that depend only on the number of the step: images, labels, latents, noise and learning rates. With a GPU, background threads
/// prepare the next step's inputs during the current one. On a CPU, these threads would take cores away from the training, so inputs are created when
/// they are needed.
/// </summary>
/// <param name="device">Device that receives the inputs.</param>
internal sealed class InputFeed(ComputeDevice device) : IDisposable
{
    private const int CoresForEach = 4,
        MostThreads = 8;
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(10);

    private readonly Dictionary<(int Step, object Name), Input> _inputs = [];
    private readonly BlockingCollection<Input> _ahead = [];
    private Thread[] _threads = [];
    private int _step;

    /// <summary>Total time that steps waited for their inputs.</summary>
    public TimeSpan Waited { get; private set; }

    public int Step => _step;

    /// <summary>Starts a step, and discards all inputs except those of this step and the next.</summary>
    public void Begin(int step)
    {
        _step = step;
        foreach (
            var (key, input) in _inputs.Where(entry => entry.Key.Step != step && entry.Key.Step != step + 1).ToArray()
        )
        {
            _inputs.Remove(key);
            input.Dispose();
        }
    }

    /// <summary>Returns inputs of the current step on the device. Callers must not change them.</summary>
    /// <param name="name">Identifies the inputs. The same inputs must have the same name in every step.</param>
    /// <param name="fill">Creates the inputs of a given step in host memory. Called by several threads at once.</param>
    public Tensor[] GetOrCreate(object name, Func<int, Tensor[]> fill)
    {
        var began = Stopwatch.GetTimestamp();
        var inputs = device.KeepsInputs ? Array.ConvertAll(Fetch(name, fill), tensor => tensor.detach()) : fill(_step);
        Waited += Stopwatch.GetElapsedTime(began);
        return inputs;
    }

    /// <summary>Discards all inputs, also those that are already prepared for the next step.</summary>
    public void Clear()
    {
        foreach (var input in _inputs.Values)
        {
            input.Dispose(); // Threads skip disposed inputs that are still in the queue.
        }

        _inputs.Clear();
    }

    public void Dispose()
    {
        _ahead.CompleteAdding();
        Clear();
        if (Array.TrueForAll(_threads, thread => thread.Join(_timeout)))
        {
            _ahead.Dispose();
        }
    }

    /// <summary>Returns inputs of the current step on the device. The first call in a step uploads them, and starts to prepare those of the next step.</summary>
    private Tensor[] Fetch(object name, Func<int, Tensor[]> fill)
    {
        if (_threads.Length == 0)
        {
            _threads =
            [
                .. Enumerable
                    .Range(0, Math.Clamp(Environment.ProcessorCount / CoresForEach, 1, MostThreads))
                    .Select(_ => new Thread(FillAhead) { Name = "inputs", IsBackground = true }),
            ];
            Array.ForEach(_threads, thread => thread.Start());
        }

        var current = InputOf(_step);
        if (current.OnDevice is null)
        {
            current.Upload();
            _ahead.Add(InputOf(_step + 1));
        }

        return current.OnDevice;

        Input InputOf(int step)
        {
            if (!_inputs.TryGetValue((step, name), out var input))
            {
                input = new Input(device, () => fill(step));
                _inputs.Add((step, name), input);
            }

            return input;
        }
    }

    private void FillAhead()
    {
        foreach (var input in _ahead.GetConsumingEnumerable())
        {
            try
            {
                _ = input.Fill();
            }
            catch (Exception)
            {
                // The step that needs these inputs hits the same error and reports it.
            }
        }
    }

    /// <summary>The inputs with one name for one step. The first thread that needs these inputs creates them in host memory.</summary>
    private sealed class Input(ComputeDevice device, Func<Tensor[]> fill) : IDisposable
    {
        private readonly Lock _gate = new();
        private Tensor[]? _tensors;
        private bool _isForgotten;

        /// <summary>The tensors on the device. Null before <see cref="Upload"/>.</summary>
        public Tensor[]? OnDevice { get; private set; }

        /// <summary>Returns the tensors in host memory. Empty if they were disposed.</summary>
        public Tensor[] Fill()
        {
            lock (_gate)
            {
                if (_isForgotten)
                {
                    return [];
                }

                if (_tensors is null)
                {
                    using var scope = NewDisposeScope();
                    _tensors = Array.ConvertAll(fill(), tensor => device.Pin(tensor).DetachFromDisposeScope());
                }

                return _tensors;
            }
        }

        /// <summary>Copies the tensors to the device, without waiting for the copy.</summary>
        [MemberNotNull(nameof(OnDevice))]
        public void Upload()
        {
            using var scope = NewDisposeScope();
            var copies = Array.ConvertAll(Fill(), device.Upload);
            OnDevice = Array.ConvertAll(copies, copy => copy.DetachFromDisposeScope());
        }

        public void Dispose()
        {
            lock (_gate)
            {
                _isForgotten = true;
                Array.ForEach(OnDevice ?? [], tensor => tensor.Dispose());
                Array.ForEach(_tensors ?? [], tensor => tensor.Dispose());
                _tensors = null;
            }
        }
    }
}
